package twosites

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// relay carries the connections to one site's peer ports, and delays both directions.
type relay struct {
	running sync.WaitGroup

	mu        sync.Mutex
	up        context.Context // ends with a cut, and so do the connections
	end       context.CancelFunc
	connected time.Time // of the first connection since heal
}

func newRelay(t *testing.T) *relay {
	r := &relay{}
	r.heal(t)
	t.Cleanup(r.running.Wait)
	return r
}

func (r *relay) heal(t *testing.T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.up, r.end = context.WithCancel(t.Context())
	r.connected = time.Time{}
}

func (r *relay) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end()
}

func (r *relay) firstConnection() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.connected
}

// listen returns an address that leads to target.
func (r *relay) listen(t *testing.T, target string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	context.AfterFunc(t.Context(), func() { l.Close() })
	r.running.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			r.running.Go(func() { r.serve(near, target) })
		}
	})
	return l.Addr().String()
}

func (r *relay) serve(near net.Conn, target string) {
	defer near.Close()
	r.mu.Lock()
	ctx, cancel := context.WithCancel(r.up)
	if r.connected.IsZero() {
		r.connected = time.Now()
	}
	r.mu.Unlock()
	defer cancel()
	far, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	defer far.Close()
	r.carry(near, far, cancel)
	r.carry(far, near, cancel)
	<-ctx.Done()
}

// carry starts to copy one direction. The delay does not limit the bandwidth.
func (r *relay) carry(from, to net.Conn, end func()) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	inFlight := make(chan chunk, 4096)
	r.running.Go(func() {
		defer close(inFlight)
		for buffer := make([]byte, 256<<10); ; {
			n, err := from.Read(buffer)
			if inFlight <- (chunk{time.Now().Add(*delay), bytes.Clone(buffer[:n])}); err != nil {
				return
			}
		}
	})
	r.running.Go(func() {
		defer end()
		for c := range inFlight {
			time.Sleep(time.Until(c.due))
			if _, err := to.Write(c.data); err != nil {
				end()
			}
		}
	})
}
