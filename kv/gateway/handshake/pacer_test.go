package handshake

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const hello = "\x16\x03\x01\x00\x05hello"

// port is a listener in memory.
type port struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
}

func newPort() *port { return &port{conns: make(chan net.Conn), closed: make(chan struct{})} }

func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *port) Close() error {
	close(p.closed)
	return nil
}

type addressed struct {
	net.Conn
	from string
}

func (a addressed) RemoteAddr() net.Addr { return &net.UnixAddr{Name: a.from} }

// dial connects, and sends the text.
func (p *port) dial(from, text string) net.Conn {
	ours, theirs := net.Pipe()
	p.conns <- addressed{theirs, from}
	_, _ = io.WriteString(ours, text) // the caller's read fails too
	return ours
}

type fixedLoad struct{ short, shedding bool }

func (l fixedLoad) ShortOfCPU() bool { return l.short }
func (l fixedLoad) Shedding() bool   { return l.shedding }

func newPacer(load Load) *Pacer {
	began := time.Now()
	return New(Config{CPUTime: func() time.Duration { return time.Since(began) },
		Processors: 1, Load: load, AddressOf: net.Addr.String, Registerer: prometheus.NewRegistry()})
}

// serve answers each hello after exchangeKeys, and then calls finish.
func serve(l net.Listener, exchangeKeys, finish func()) {
	for c, err := l.Accept(); err == nil; c, err = l.Accept() {
		go func() {
			defer c.Close()
			if _, err := io.ReadFull(c, make([]byte, len(hello))); err == nil {
				exchangeKeys()
				if _, err := c.Write([]byte{1}); err == nil {
					finish()
				}
			}
		}()
	}
}

func answered(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestAWaveIsServedWithABoundedShareOverAllAddresses(t *testing.T) {
	for load, pauses := range map[fixedLoad]time.Duration{{}: calmPauses, {short: true}: shortPauses, {true, true}: sheddingPauses} {
		for _, addresses := range []int{1, 400} {
			synctest.Test(t, func(t *testing.T) {
				p, port, began, answers := newPacer(load), newPort(), time.Now(), make(chan error, 400)
				l := p.Listen(port)
				defer l.Close()
				go p.Run(t.Context())
				go serve(l, func() { time.Sleep(time.Millisecond) }, func() {})
				for i := range cap(answers) {
					go func() { answers <- answered(port.dial(fmt.Sprint(i%addresses), hello)) }()
				}
				for range cap(answers) {
					if err := <-answers; err != nil {
						t.Error(err)
					}
				}
				if took, want := time.Since(began), (400+399*pauses)*time.Millisecond; took != want {
					t.Errorf("%+v, %d addresses: the wave took %v, want %v", load, addresses, took, want)
				}
			})
		}
	}
}

func TestTheShareHoldsUnderACPUQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, port, began := newPacer(fixedLoad{short: true}), newPort(), time.Now()
		p.cfg.CPUTime = func() time.Duration { return time.Since(began) / 10 }
		l := p.Listen(port)
		defer l.Close()
		go p.Run(t.Context())
		go serve(l, func() { time.Sleep(time.Millisecond) }, func() {})
		err := errors.Join(answered(port.dial("a", hello)), answered(port.dial("b", hello)))
		if used := p.cfg.CPUTime(); err != nil || used.Milliseconds() != workFactor {
			t.Errorf("the second handshake: %v, after %v of CPU", err, used)
		}
	})
}

func TestOnlyCallersThatWaitGetTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, port, began := newPacer(fixedLoad{}), newPort(), time.Now()
		l := p.Listen(port)
		oldest := port.dial("a", hello)
		synctest.Wait()
		newer := port.dial("a", hello)
		synctest.Wait()
		silent := port.dial("a", hello[:7])
		port.dial("a", hello).Close()
		synctest.Wait()
		go p.Run(t.Context())
		go serve(l, func() { time.Sleep(time.Millisecond) }, func() {})
		if err := answered(newer); err != nil || time.Since(began) != time.Millisecond {
			t.Errorf("the newest that waits: %v after %v", err, time.Since(began))
		}
		if err := answered(oldest); err != nil {
			t.Error(err)
		}
		if err := answered(silent); !errors.Is(err, io.EOF) || time.Since(began) != helloTimeout {
			t.Errorf("half a hello: %v after %v", err, time.Since(began))
		}
		last := port.dial("a", hello[:7])
		if l.Close(); answered(last) == nil || time.Since(began) != helloTimeout || len(p.mu.queues)+len(p.mu.bySource) > 0 {
			t.Error("a connection has outlived its listener")
		}
	})
}

func TestABusyAddressKeepsNoOtherOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, port, began := newPacer(fixedLoad{}), newPort(), time.Now()
		l := p.Listen(port)
		defer l.Close()
		other := port.dial("other", hello)
		for range 1000 {
			defer port.dial("busy", hello).Close()
		}
		go p.Run(t.Context())
		go serve(l, func() {}, func() {})
		if err := answered(other); err != nil || time.Since(began) > 40*calmPauses*costMin {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func FuzzServerGetsWhatTheClientHasSent(f *testing.F) {
	for _, seed := range []string{hello, hello + "more", hello[:3], "GET / HTTP/1.0\r\n", "\x16\x03\x01\xff\xff"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		synctest.Test(t, func(t *testing.T) {
			p, port := newPacer(fixedLoad{}), newPort()
			l := p.Listen(port)
			go p.Run(t.Context())
			go func() {
				defer l.Close()
				defer port.dial("a", string(sent)).Close()
				time.Sleep(time.Second)
			}()
			if c, err := l.Accept(); err == nil {
				if got, _ := io.ReadAll(c); !bytes.Equal(got, sent) {
					t.Errorf("got %q", got)
				}
			} else if !awaitsRecord(sent) && len(sent) <= earlyBytesMax {
				t.Error("the connection got no turn")
			}
		})
	})
}
