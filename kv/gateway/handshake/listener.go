package handshake

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A connection is closed if its first record takes longer than helloTimeout, or if it then gets no turn within waitMax.
	helloTimeout, waitMax = 10 * time.Second, time.Minute
	// earlyBytesMax bounds what a client may send before its turn. It has room for the largest TLS record.
	earlyBytesMax = 18 << 10
)

// Listen returns a listener that yields the connections of l when their turn has come. They must speak TLS, and l must bound
// their number.
func (p *Pacer) Listen(l net.Listener) net.Listener {
	ctx, stop := context.WithCancel(context.Background())
	paced := &listener{Listener: l, pacer: p, ready: make(chan net.Conn), failed: make(chan error), closed: ctx.Done(), stop: stop}
	go paced.run(ctx)
	return paced
}

type listener struct {
	net.Listener
	pacer  *Pacer
	ready  chan net.Conn // unbuffered
	failed chan error    // unbuffered, so that the server's pause after an error delays run too
	closed <-chan struct{}
	stop   func()
}

func (l *listener) run(ctx context.Context) {
	for {
		raw, err := l.Listener.Accept()
		if err == nil {
			go l.pass(ctx, &conn{Conn: raw, source: source{l, l.pacer.cfg.AddressOf(raw.RemoteAddr())}, cost: make(chan time.Duration, 1)})
			continue
		}
		select {
		case l.failed <- err:
		case <-l.closed:
			return
		}
	}
}

// pass hands a connection to Accept when its turn has come, or closes it.
func (l *listener) pass(ctx context.Context, c *conn) {
	keep := context.AfterFunc(ctx, func() { _ = c.Conn.Close() })
	if ok := c.awaitTurn(l.pacer); keep() && ok {
		select {
		case l.ready <- c:
			return
		case <-l.closed:
		}
	}
	c.endTurn(0)
	_ = c.Conn.Close() // nothing was sent on it
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.ready:
		return c, nil
	case err := <-l.failed:
		return nil, err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It also closes the connections that wait.
func (l *listener) Close() error {
	l.stop()
	return l.Listener.Close()
}

// conn is a client's connection. Its turn lasts until the server first needs the network, so a slow client cannot prolong it.
type conn struct {
	net.Conn
	source  source
	early   []byte  // received, but not yet read by the server
	verdict verdict // guarded by Pacer.mu

	newUntil      time.Time // see wastedLife; guarded by Pacer.mu
	authenticated atomic.Bool
	lost          atomic.Bool // see countLost
	joined, left  sync.Once   // its source's pool

	began atomic.Pointer[time.Time] // when the server has last read early bytes; nil again after the turn
	cost  chan time.Duration        // capacity 1: the turn has ended
}

// awaitTurn reports whether the connection has got a turn. It reads meanwhile, to notice if the client hangs up.
func (c *conn) awaitTurn(p *Pacer) bool {
	err := c.SetReadDeadline(time.Now().Add(helloTimeout))
	for err == nil && awaitsRecord(c.early) {
		err = c.readEarly()
	}
	if err != nil || c.SetReadDeadline(time.Now().Add(waitMax)) != nil {
		return false
	}
	for p.enter(c); err == nil; {
		err = c.readEarly()
	}
	switch v := p.leave(c); {
	case v == refused:
		p.refused.Inc()
		return false
	case v == undecided || !errors.Is(err, os.ErrDeadlineExceeded):
		p.abandoned.Inc()
		return false
	}
	p.begun.Inc()
	return c.SetReadDeadline(time.Time{}) == nil
}

// awaitsRecord reports whether b is an incomplete TLS record of a handshake. It is for the server to refuse other data.
func awaitsRecord(b []byte) bool {
	const typeHandshake, headerBytes = 22, 5
	return len(b) == 0 || b[0] == typeHandshake && (len(b) < headerBytes || len(b) < headerBytes+int(binary.BigEndian.Uint16(b[3:])))
}

func (c *conn) readEarly() error {
	if len(c.early) > earlyBytesMax {
		return io.ErrShortBuffer
	}
	if len(c.early) == cap(c.early) {
		c.early = slices.Grow(c.early, 2<<10)
	}
	n, err := c.Conn.Read(c.early[len(c.early):cap(c.early)])
	c.early = c.early[:len(c.early)+n]
	return err
}

// awaitCost waits for the end of the turn, and returns the time that the server has spent on it.
func (c *conn) awaitCost() time.Duration {
	select {
	case cost := <-c.cost:
		return cost
	case <-time.After(turnMax):
		return costMax
	}
}

func (c *conn) endTurn(cost time.Duration) {
	select {
	case c.cost <- cost:
	default:
	}
}

// stopClock ends the turn, if the server has begun it.
func (c *conn) stopClock() {
	if began := c.began.Load(); began != nil {
		c.began.Store(nil)
		c.endTurn(min(max(time.Since(*began), costMin), costMax))
	}
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if c.early == nil {
		c.stopClock()
		return c.Conn.Read(b)
	}
	n := copy(b, c.early)
	if c.early = c.early[n:]; len(c.early) == 0 {
		c.early = nil
	}
	c.began.Store(new(time.Now()))
	return n, nil
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	c.stopClock()
	return c.Conn.Write(b)
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.stopClock()
	c.joined.Do(func() {}) // a call may authenticate after its connection has ended
	if c.authenticated.Load() {
		c.left.Do(func() { c.source.port.pacer.count(c.source, -1, 0) })
	}
	return c.Conn.Close()
}

// Keep tells the wrapped connection that its caller has authenticated; see admission.Control.Listen.
func (c *conn) Keep() {
	c.joined.Do(func() {
		c.authenticated.Store(true)
		c.source.port.pacer.count(c.source, 1, 0)
	})
	if k, ok := c.Conn.(interface{ Keep() }); ok {
		k.Keep()
	}
}
