package handshake

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/fair"
)

// The CPU time of a node's steps. With a quota of a quarter of a core, it serves about nodeCapacity calls a second.
const (
	acceptCPU, keyCPU, setUpCPU = 60 * time.Microsecond, 500 * time.Microsecond, time.Millisecond
	requestCPU, appendCPU       = 120 * time.Microsecond, 450 * time.Microsecond
	quotaPeriod, quota          = 100 * time.Millisecond, 25 * time.Millisecond
	nodeCapacity                = 430
)

// quotaCPU does work in order of arrival, and stands still when it has used up the quota of a period.
type quotaCPU struct {
	busy      chan struct{}
	periodEnd time.Time     // guarded by busy
	left      time.Duration // of the quota; guarded by busy

	used, waited, waits atomic.Int64
}

// spend calls first when the work begins.
func (q *quotaCPU) spend(d time.Duration, first ...func()) {
	began := time.Now()
	q.busy <- struct{}{}
	defer func() { <-q.busy }()
	for q.left <= 0 || !time.Now().Before(q.periodEnd) {
		time.Sleep(time.Until(q.periodEnd))
		q.periodEnd, q.left = time.Now().Truncate(quotaPeriod).Add(quotaPeriod), min(q.left, 0)+quota
	}
	q.waited.Add(int64(time.Since(began)))
	q.waits.Add(1)
	for _, f := range first {
		f()
	}
	time.Sleep(d)
	q.left -= d
	q.used.Add(int64(d))
}

func (q *quotaCPU) runQueueDelay() time.Duration {
	return time.Duration(q.waited.Swap(0) / max(1, q.waits.Swap(0)))
}

// costlyListener makes the handshake of each connection on its first read.
type costlyListener struct {
	net.Listener
	cpu *quotaCPU
}

type costlyConn struct {
	*conn
	greet func()
}

func (l costlyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return costlyConn{c.(*conn), sync.OnceFunc(func() {
		l.cpu.spend(keyCPU, func() { _, _ = io.ReadFull(c, make([]byte, len(hello))) })
		_, _ = c.Write([]byte{1}) // the server's read fails too
		l.cpu.spend(setUpCPU)
	})}, nil
}

func (c costlyConn) Read(b []byte) (int, error) {
	c.greet()
	return c.conn.Read(b)
}

// serveAppends starts a node with the real limit on running calls, and a model of its CPU. The path /fill costs nothing.
func serveAppends(t *testing.T, cpu *quotaCPU, port *port) *http.Server {
	type connKey struct{}
	born := time.Now()
	scheduler := fair.New(fair.Config{Clock: func() time.Duration { return time.Hour + time.Since(born) }, RunQueueDelay: cpu.runQueueDelay})
	p := newPacer(scheduler)
	p.cfg.CPUTime = func() time.Duration { return time.Duration(cpu.used.Load()) }
	go p.Run(t.Context())
	var calls atomic.Uint32
	server := &http.Server{
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, c.(costlyConn).conn)
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c := r.Context().Value(connKey{}).(*conn)
			if c.Keep(); r.URL.Path == "/fill" {
				_, _ = w.Write([]byte{1}) // the client's read fails too
				return
			}
			cpu.spend(requestCPU)
			var call fair.Call
			call.Init(fair.Caller{Tenant: proto.TenantID(1 + calls.Add(1)%50), Writes: true, HidesDeadline: true})
			if scheduler.Screen(&call, time.Time{}) != nil {
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			// A handler learns that its client has left only after it has read the body, and has waited for something.
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			defer time.AfterFunc(time.Microsecond, func() { context.AfterFunc(r.Context(), cancel) }).Stop()
			if scheduler.Start(ctx, &call) != nil {
				w.WriteHeader(http.StatusTooManyRequests)
			} else {
				for range 2 { // the leader's part, and the follower's
					cpu.spend(appendCPU / 2)
					time.Sleep(10 * time.Millisecond)
				}
				scheduler.Finish(&call, r.Context().Err() == nil)
			}
			if r.Context().Err() != nil {
				CallGivenUp(c)
			}
		})}
	go server.Serve(costlyListener{p.Listen(port), cpu})
	return server
}

// fullPool returns Go's HTTP transport with all its connections open. An answer that is not read keeps its connection busy.
func fullPool(t *testing.T, cpu *quotaCPU, port *port) *http.Transport {
	const size = 768
	pool := &http.Transport{MaxConnsPerHost: size, MaxIdleConnsPerHost: size, DialContext: func(context.Context, string, string) (net.Conn, error) {
		cpu.spend(acceptCPU)
		c := port.dial("a", hello)
		return c, answered(c)
	}}
	for range size {
		answer, err := (&http.Client{Transport: pool}).Get("http://node/fill")
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		defer io.Copy(io.Discard, answer.Body)
	}
	return pool
}

// These are the phases of chaos/suite/overload. As the overload ends, the node stands still, and the pool loses all its connections.
func TestCallsOverHTTP1AreServedAfterAnOverload(t *testing.T) {
	const overload, settle, counted = 8 * time.Second, 2 * time.Second, 3 * time.Second
	for factor, stall := range map[float64]time.Duration{2: 1500 * time.Millisecond, 3: 1500 * time.Millisecond, 4: 800 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			cpu, port, random := &quotaCPU{busy: make(chan struct{}, 1)}, newPort(), rand.New(rand.NewPCG(0, 0))
			defer time.Sleep(waitMax) // the remaining handshakes end
			defer serveAppends(t, cpu, port).Close()
			client := http.Client{Timeout: time.Second, Transport: fullPool(t, cpu, port)}
			var all sync.WaitGroup
			offer := func(factor float64, d time.Duration) (calls int64, failed *atomic.Int64) {
				failed = new(atomic.Int64)
				for end := time.Now().Add(d); time.Now().Before(end); calls++ {
					time.Sleep(time.Duration(random.ExpFloat64() / factor / nodeCapacity * float64(time.Second)))
					all.Go(func() {
						if answer, err := client.Get("http://node"); err != nil || answer.Body.Close() != nil || answer.StatusCode != http.StatusOK {
							failed.Add(1)
						}
					})
				}
				return calls, failed
			}
			offer(0.5, 3*time.Second)
			time.AfterFunc(overload-stall, func() { cpu.busy <- struct{}{}; time.Sleep(stall); <-cpu.busy })
			offer(factor, overload)
			offer(0.5, settle)
			calls, failed := offer(0.5, counted)
			offer(0.5, time.Second) // once calls stop coming, any pool catches up
			if all.Wait(); failed.Load() >= calls/100 {
				t.Errorf("after %v times the capacity and a stall of %v, %d of %d calls have failed", factor, stall, failed.Load(), calls)
			}
		})
	}
}
