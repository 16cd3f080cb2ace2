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

type patient struct {
	*Client
	timeout time.Duration
}

// Invoke implements grpc.ClientConnInterface.
func (p patient) Invoke(ctx context.Context, method string, req, resp any, options ...grpc.CallOption) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	ticks, before := time.NewTicker(p.timeout), p.received.Load()
	defer ticks.Stop()
	done := make(chan error, 1)
	go func() { done <- p.Client.Invoke(limited, method, req, resp, options...) }()
	for {
		select {
		case err := <-done:
			return err
		case <-ticks.C:
		}
		now := p.received.Load()
		if now-before < progressBytes {
			cancel()
			<-done
			return status.Errorf(codes.DeadlineExceeded, "no answer has arrived for %v", p.timeout)
		}
		before = now
	}
}

func (c *connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(int64(n))
	return n, err
}
