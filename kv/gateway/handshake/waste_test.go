package handshake

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// greeter answers the hello of each connection before the server gets it.
type greeter struct{ net.Listener }

func (g greeter) Accept() (net.Conn, error) {
	c, err := g.Listener.Accept()
	if err == nil {
		_, _ = io.ReadFull(c, make([]byte, len(hello))) // the server's read fails too
		time.Sleep(keyTime)
		_, _ = c.Write([]byte{1})
	}
	return c, err
}

// servedThroughPool returns the share of calls that Go's HTTP client gets served from 5 s after a pause of the node.
func servedThroughPool(t *testing.T, poolSize int, reported bool) float64 {
	const rate, pause, settled, end = 200, 2, 7, 8
	type connKey struct{}
	p, port := newPacer(fixedLoad{}), newPort()
	time.AfterFunc(pause*time.Second, func() { _ = p.Run(t.Context()) })
	server := http.Server{
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			c := r.Context().Value(connKey{}).(*conn)
			c.Keep()
			if time.Sleep(30 * time.Millisecond); reported && r.Context().Err() != nil {
				CallGivenUp(c)
			}
		})}
	go server.Serve(greeter{p.Listen(port)})
	defer server.Close()
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{MaxConnsPerHost: poolSize, MaxIdleConnsPerHost: poolSize,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			c := port.dial("a", hello)
			return c, answered(c)
		}}}
	var served atomic.Int64
	var all sync.WaitGroup
	for i := range end * rate {
		time.Sleep(time.Second / rate)
		all.Go(func() {
			if answer, err := client.Get("http://node"); err == nil && answer.Body.Close() == nil && i >= settled*rate {
				served.Add(1)
			}
		})
	}
	share := float64(served.Load()) / (rate * (end - settled)) // once calls stop coming, any pool catches up
	all.Wait()
	time.Sleep(waitMax) // the remaining handshakes end
	return share
}

func TestAPoolOfHTTP1ComesBackAfterAPause(t *testing.T) {
	for _, poolSize := range []int{16, 100} {
		for _, reported := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				share := servedThroughPool(t, poolSize, reported)
				if t.Logf("pool of %d, reported %v: %.2f is served", poolSize, reported, share); reported != (share >= 0.95) {
					t.Fail()
				}
			})
		}
	}
}

// giveUp describes connections that each give ten pipelined calls up.
type giveUp struct {
	conns     int
	address   string
	port      int
	age       time.Duration
	anonymous bool
}

// wastedPorts are two ports whose turns the test gives.
type wastedPorts struct {
	pacer     *Pacer
	ports     [2]*port
	listeners [2]net.Listener
}

const wave = 100

// afterGivingUp lets a wave from the address "a" wait on the first port, and then plays g.
func afterGivingUp(t *testing.T, g giveUp) (*wastedPorts, []net.Conn) {
	w := &wastedPorts{pacer: newPacer(fixedLoad{}), ports: [2]*port{newPort(), newPort()}}
	for i, port := range w.ports {
		w.listeners[i] = w.pacer.Listen(port)
		t.Cleanup(func() { w.listeners[i].Close() })
	}
	var served []*conn
	for range w.dial(g.port, g.address, g.conns) {
		served = append(served, w.pacer.grant())
	}
	time.Sleep(g.age)
	waiting := w.dial(0, "a", wave)
	for _, c := range served {
		if !g.anonymous {
			c.Keep()
		}
		for range 10 {
			CallGivenUp(c)
		}
	}
	return w, waiting
}

func (w *wastedPorts) dial(port int, address string, n int) (conns []net.Conn) {
	for range n {
		conns = append(conns, w.ports[port].dial(address, hello))
		synctest.Wait()
	}
	return conns
}

func expectRefused(t *testing.T, conns []net.Conn, oldest int) {
	t.Helper()
	for i, c := range conns {
		_ = c.SetReadDeadline(time.Now().Add(time.Millisecond)) // the read fails too
		if err := answered(c); errors.Is(err, io.EOF) != (i < oldest) {
			t.Fatalf("connection %d: %v; want the first %d refused", i, err, oldest)
		}
	}
}

func TestOnlyASourceThatWastesConnectionsIsRefused(t *testing.T) {
	const many = wasteHigh / wastePerConn
	for g, refused := range map[giveUp]int{
		{conns: many, address: "a"}:                  wave - limitMax,
		{conns: many - 1, address: "a"}:              0,
		{conns: many, address: "a", age: wastedLife}: 0,
		{conns: many, address: "a", anonymous: true}: 0,
		{conns: many, address: "a", port: 1}:         0,
		{conns: many, address: "b"}:                  0,
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("%+v", g)
			_, waiting := afterGivingUp(t, g)
			expectRefused(t, waiting, refused)
		})
	}
}

func TestRefusalsEndWithTheWaste(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := afterGivingUp(t, giveUp{conns: 2 * wasteMax, address: "a"})
		expectRefused(t, w.dial(0, "a", wave), wave-limitMax)
		for range wasteMax {
			w.dial(0, "a", 1)
			w.pacer.grant()
		}
		expectRefused(t, w.dial(0, "a", wave), 0)
	})
}
