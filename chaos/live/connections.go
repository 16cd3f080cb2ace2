package live

import (
	"context"
	"net"
	"sync"
)

// connections opens the network connections of the run's clients and keeps track of them, so that the fault
// "disconnect" can close them.
type connections struct {
	mu   sync.Mutex
	open []net.Conn
}

func (c *connections) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = append(c.open, conn)
	return conn, nil
}

// close closes all connections and returns how many of them were open.
func (c *connections) close() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.open {
		if conn.Close() == nil {
			n++
		}
	}
	c.open = nil
	return n
}
