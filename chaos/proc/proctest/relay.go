package proctest

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// Relay carries connections on loopback, and delays both directions.
type Relay struct {
	delay   time.Duration
	running sync.WaitGroup

	mu        sync.Mutex
	up        context.Context // ends with a cut, and so do the connections
	end       context.CancelFunc
	connected time.Time // of the first connection since Heal
}

// NewRelay returns a Relay that ends with the test. delay applies to each direction.
func NewRelay(t *testing.T, delay time.Duration) *Relay {
	r := StartRelay(t.Context(), delay)
	t.Cleanup(r.Wait)
	return r
}

// StartRelay is NewRelay for a program. The Relay ends with ctx.
func StartRelay(ctx context.Context, delay time.Duration) *Relay {
	r := &Relay{delay: delay}
	r.up, r.end = context.WithCancel(ctx)
	return r
}

// Wait returns once the Relay has ended.
func (r *Relay) Wait() { r.running.Wait() }

// Heal undoes Cut.
func (r *Relay) Heal(t *testing.T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.up, r.end = context.WithCancel(t.Context())
	r.connected = time.Time{}
}

// Cut closes all connections, and each new one.
func (r *Relay) Cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end()
}

// FirstConnection returns the time of the first connection since Heal.
func (r *Relay) FirstConnection() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.connected
}

// Listen returns an address that leads to target.
func (r *Relay) Listen(t *testing.T, target string) string {
	address, err := r.Forward(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// Forward is Listen for a program. It listens until ctx ends.
func (r *Relay) Forward(ctx context.Context, target string) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { l.Close() })
	r.running.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			r.running.Go(func() { r.serve(near, target) })
		}
	})
	return l.Addr().String(), nil
}

func (r *Relay) serve(near net.Conn, target string) {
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
func (r *Relay) carry(from, to net.Conn, end func()) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	inFlight := make(chan chunk, 4096)
	r.running.Go(func() {
		defer close(inFlight)
		for buffer := make([]byte, 256<<10); ; {
			n, err := from.Read(buffer)
			if inFlight <- (chunk{time.Now().Add(r.delay), bytes.Clone(buffer[:n])}); err != nil {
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
