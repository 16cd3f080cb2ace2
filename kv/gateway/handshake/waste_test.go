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
			const took = 30 * time.Millisecond
			if time.Sleep(took); reported && r.Context().Err() != nil {
				CallGivenUp(r.Context().Value(connKey{}).(net.Conn), took)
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

func TestOnlyASourceThatWastesConnectionsIsRefused(t *testing.T) {
	const wave, many = 100, wasteMax / wastePerCall
	for name, row := range map[string]struct {
		address        string
		port           int
		after          time.Duration
		calls, refused int
	}{
		"the same source": {"a", 0, 0, many, wave - limitMax},
		"a few calls":     {"a", 0, 0, many - 1, 0},
		"long polls":      {"a", 0, 2 * hastyTime, many, 0},
		"another address": {"b", 0, 0, many, 0},
		"another port":    {"a", 1, 0, many, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, port := newPacer(fixedLoad{}), newPort()
			listeners := []net.Listener{p.Listen(port), p.Listen(newPort())}
			defer listeners[0].Close()
			defer listeners[1].Close()
			dialWave := func() (conns []net.Conn) {
				for range wave {
					conns = append(conns, port.dial("a", hello))
					synctest.Wait()
				}
				return conns
			}
			expect := func(conns []net.Conn, refused int) {
				for i, c := range conns {
					if err := answered(c); errors.Is(err, io.EOF) != (i < refused) {
						t.Errorf("%s: connection %d: %v; want the first %d refused", name, i, err, refused)
					}
				}
			}
			first := dialWave()
			for range row.calls {
				CallGivenUp(&conn{source: source{listeners[row.port].(*listener), row.address}}, row.after)
			}
			go p.Run(t.Context())
			go serve(listeners[0], func() {}, func() {})
			expect(first, row.refused)
			expect(dialWave(), 0)
		})
	}
}
