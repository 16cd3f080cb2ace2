package link

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// progressBytes is the least that counts as the arrival of answers. Keepalive pings stay below it.
const progressBytes = 4 << 10

// Patient returns c with a timeout for each call. The timeout begins again as long as answers arrive on the connection, so a large
// answer gets through a narrow link. The peer bounds the time until an answer begins (handlerTimeout).
func (c *Client) Patient(timeout time.Duration) grpc.ClientConnInterface { return patient{c, timeout} }

// Progress returns a function that reports whether answers have arrived since this call.
func (c *Client) Progress() (made func() bool) {
	before := c.received.Load()
	return func() bool { return c.received.Load()-before >= progressBytes }
}

type patient struct {
	*Client
	timeout time.Duration
}

// Invoke implements grpc.ClientConnInterface.
func (p patient) Invoke(ctx context.Context, method string, req, resp any, options ...grpc.CallOption) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	ticks := time.NewTicker(p.timeout)
	defer ticks.Stop()
	done := make(chan error, 1)
	go func() { done <- p.Client.Invoke(limited, method, req, resp, options...) }()
	for {
		progressed := p.Progress()
		select {
		case err := <-done:
			return err
		case <-ticks.C:
		}
		if !progressed() {
			cancel()
			<-done
			return status.Errorf(codes.DeadlineExceeded, "no answer has arrived for %v", p.timeout)
		}
	}
}

func (c *connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}
