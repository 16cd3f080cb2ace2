package node

import (
	"net"
	"net/http"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// visitor is a connection from an address. It has nothing to read.
type visitor struct {
	net.Conn
	from  string
	ended bool
}

// RemoteAddr implements net.Conn.
func (v *visitor) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(v.from), Port: 1} }

// Close implements net.Conn.
func (v *visitor) Close() error {
	v.ended = true
	return nil
}

// visit connects to the listener. It returns nil if the listener does not let the connection in.
func visit(d *portListener, from string) *portConn {
	g, _ := d.admit(&visitor{from: from}).(*portConn)
	return g
}

func ended(g *portConn) bool { return g.Conn.(*visitor).ended }

func testListener(t *testing.T, most int) *portListener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := newPortListener(l, most)
	t.Cleanup(func() { _ = d.Close() })
	return d
}

// Silent connections without a credential, from a few addresses, kept all tenants out of a node.
func TestStrangersDoNotShutTheDoor(t *testing.T) {
	d := testListener(t, 6)
	proved := visit(d, "10.0.0.1")
	proved.Keep()
	honest := visit(d, "10.0.0.2")
	var silent []*portConn
	for range 50 { // each that is ended is opened again at once
		c := visit(d, "10.0.0.1")
		if c == nil {
			t.Fatal("a full listener refuses a connection")
		}
		silent = append(silent, c)
	}
	if ended(proved) {
		t.Error("a connection with a credential was ended")
	}
	if ended(honest) {
		t.Error("strangers of one address ended the connection of another one")
	}
	for i, c := range silent {
		if want := i < len(silent)-4; ended(c) != want {
			t.Errorf("connection %d of %d: ended is %v", i, len(silent), !want)
		}
	}
}

// 128 callers that had asked for the health once, and kept their connections, kept health checks out.
func TestIdleCallersDoNotKeepHealthChecksOut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := newPortListener(l, httpConnectionsMax)
	d.open()
	s := httpServer(prometheus.NewRegistry(), func() error { return nil }, nil, nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(d) // ends by Close
	}()
	defer func() {
		_ = s.Close() // nothing is in progress
		<-done
	}()
	for range httpConnectionsMax {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	resp, err := http.Get("http://" + l.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close() // only frees it
	if resp.StatusCode != http.StatusOK || !resp.Close {
		t.Errorf("status %d, the connection ends: %v", resp.StatusCode, resp.Close)
	}
}

// The store needs files too: callers with a credential cannot have more connections than the listener holds.
func TestFullDoorKeepsProvedConnections(t *testing.T) {
	d := testListener(t, 2)
	first := visit(d, "10.0.0.1")
	second := visit(d, "10.0.0.1")
	first.Keep()
	second.Keep()
	if c := visit(d, "10.0.0.2"); c != nil {
		t.Error("there are more connections than the listener holds")
	}
	_ = first.Close() // a visitor's Close does not fail
	if c := visit(d, "10.0.0.2"); c == nil {
		t.Error("a closed connection still takes a place")
	}
	if ended(second) {
		t.Error("a connection with a credential was ended")
	}
}
