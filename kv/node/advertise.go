package node

import (
	"net"
	"net/netip"
	"os"
)

// advertised returns the address that the node announces for a listener that was asked to listen on an address. That is
// the configured one if there is any. A listener on a name is announced under that name, because its IP address may
// change, and one on all interfaces under the machine's host name.
func advertised(configured, listen string, l net.Listener) string {
	if configured != "" {
		return configured
	}
	host, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		return l.Addr().String()
	}
	name, _, _ := net.SplitHostPort(listen) // it was good enough to listen on
	if net.ParseIP(host).IsUnspecified() {
		name, _ = os.Hostname() // empty if it is not known
	} else if _, err := netip.ParseAddr(name); err == nil {
		name = ""
	}
	if name == "" {
		return l.Addr().String()
	}
	return net.JoinHostPort(name, port)
}
