package node

import (
	"net"
	"net/netip"
	"os"
	"testing"
)

// boundTo is a listener that only has an address.
type boundTo struct {
	net.Listener
	address string
}

func (b boundTo) Addr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(b.address)) }

func TestNodeThatListensOnANameAdvertisesIt(t *testing.T) {
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ configured, listen, bound, want string }{
		{"", "n1.test:7401", "127.0.1.1:7401", "n1.test:7401"},
		{"", "n1.test:0", "127.0.1.1:4711", "n1.test:4711"},
		{"public.test:1", "n1.test:7401", "127.0.1.1:7401", "public.test:1"},
		{"", "127.0.0.1:0", "127.0.0.1:4711", "127.0.0.1:4711"},
		{"", "[0::1]:7401", "[::1]:7401", "[::1]:7401"},
		{"", ":7401", "[::]:7401", machine + ":7401"},
	} {
		if got := advertised(c.configured, c.listen, boundTo{address: c.bound}); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
