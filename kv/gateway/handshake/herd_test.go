package handshake

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

// The costs on a quarter of a core. A call whose caller has left costs a fifth.
const callTime, keyTime, setUpTime = 660 * time.Microsecond, 2 * time.Millisecond, 4 * time.Millisecond

// processor does work in order of arrival.
type processor struct {
	busy  chan struct{}
	delay atomic.Int64 // how long the last work has waited
}

func (p *processor) do(work func() time.Duration) {
	began := time.Now()
	p.busy <- struct{}{}
	p.delay.Store(int64(time.Since(began)))
	time.Sleep(work())
	<-p.busy
}

func (p *processor) spend(d time.Duration) { p.do(func() time.Duration { return d }) }
func (p *processor) ShortOfCPU() bool      { return time.Duration(p.delay.Load()) > time.Millisecond/2 }
func (p *processor) Shedding() bool        { return time.Duration(p.delay.Load()) > time.Second/2 }

// impatientClient has the rules of the Go SDK of 0.5.0. An attempt that is silent for a second replaces the connection. A
// handshake gets a second, and twice the time after each timeout.
type impatientClient struct {
	port    *port
	cpu     *processor
	all     *sync.WaitGroup
	address string
	ready   atomic.Pointer[chan struct{}] // closed when the current connection stands
}

func (c *impatientClient) connect(ctx context.Context, ready chan struct{}) {
	for limit := time.Second; ctx.Err() == nil; limit = min(2*limit, 16*time.Second) {
		conn := c.port.dial(c.address, hello)
		_ = conn.SetDeadline(time.Now().Add(limit))
		err := answered(conn)
		if conn.Close(); err == nil {
			close(ready)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (c *impatientClient) attempt(ctx context.Context) (served bool) {
	attempt, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	ready, done := c.ready.Load(), make(chan struct{})
	if (wait.Real{}).Await(attempt, *ready) != nil {
		return false
	}
	c.all.Go(func() {
		defer close(done)
		c.cpu.do(func() time.Duration {
			if attempt.Err() != nil {
				return callTime / 5
			}
			return callTime
		})
	})
	served = wait.Real{}.Await(attempt, done) == nil
	if next := make(chan struct{}); !served && c.ready.CompareAndSwap(ready, &next) {
		c.all.Go(func() { c.connect(ctx, next) })
	}
	return served
}

// servedAfterPause returns the share of a load of a third of the capacity that is served from 30 s after a pause of the node.
func servedAfterPause(t *testing.T, paced bool, addresses int) float64 {
	const clients, every = 1000, 2 * time.Second
	cpu, port := &processor{busy: make(chan struct{}, 1)}, newPort()
	l := net.Listener(port)
	if paced {
		p := newPacer(cpu)
		l = p.Listen(port)
		go p.Run(t.Context())
	}
	defer l.Close()
	go serve(l, func() { cpu.spend(keyTime) }, func() { cpu.spend(setUpTime) })
	var all sync.WaitGroup
	var served atomic.Int64
	ctx, stop := context.WithCancel(t.Context())
	defer time.Sleep(time.Hour) // the node's work ends
	defer all.Wait()
	defer stop()
	for i := range clients {
		c, ready := &impatientClient{port: port, cpu: cpu, all: &all, address: fmt.Sprint(i % addresses)}, make(chan struct{})
		close(ready)
		c.ready.Store(&ready)
		all.Go(func() {
			for time.Sleep(rand.N(every)); ctx.Err() == nil; time.Sleep(every) {
				all.Go(func() {
					for range 10 {
						if c.attempt(ctx) {
							served.Add(1)
							return
						}
					}
				})
			}
		})
	}
	cpu.spend(4 * time.Second)
	time.Sleep(30 * time.Second)
	served.Store(0)
	time.Sleep(5 * every)
	return float64(served.Load()) / 5 / clients
}

func TestAThousandImpatientClientsComeBackAfterAPause(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a thousand clients")
	}
	for _, row := range []struct {
		paced     bool
		addresses int
	}{{true, 1}, {true, 1000}, {false, 1000}} {
		synctest.Test(t, func(t *testing.T) {
			share := servedAfterPause(t, row.paced, row.addresses)
			if t.Logf("%+v: %.2f is served", row, share); row.paced != (share >= 0.95) {
				t.Fail()
			}
		})
	}
}
