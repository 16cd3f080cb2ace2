package dial

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
)

// target holds the attempts of one gRPC connection.
type target struct {
	dialer  *Dialer
	connect Func
	creds   credentials.TransportCredentials
	pace    Pace
	patient atomic.Bool     // a patient attempt is connecting
	made    chan *handshake // unbuffered; passes the result of any attempt to the current try

	mu struct {
		sync.Mutex
		wanted     context.Context // of the attempts; ends when one has succeeded, or gRPC has stopped trying
		giveUp     context.CancelFunc
		idle       *time.Timer // calls giveUp; runs between tries
		handshakes int         // in progress
		notBefore  time.Time   // while there are handshakes, no attempt begins earlier
	}
}

// try starts an attempt, unless it is too early for that, and waits for a connection from this attempt or an earlier one. It
// waits at most tryTimeout, and as long again for the handshake of its own attempt.
func (t *target) try(ctx context.Context, addr string) (conn net.Conn, err error) {
	wanted, delay := t.beginTry()
	defer func() { t.endTry(err == nil || errors.Is(ctx.Err(), context.Canceled)) }()
	select {
	case h := <-t.made:
		return h, h.err
	default:
	}
	// The grace lets an attempt that times out report its own error, which says more.
	const grace = 10 * time.Millisecond
	begin, limit, connected := time.After(delay), time.After(tryTimeout+grace), make(chan error, 1)
	for {
		select {
		case <-begin:
			t.dialer.mu.Lock()
			started := t.dialer.startLocked(func() { t.attempt(wanted, addr, connected) })
			t.dialer.mu.Unlock()
			if !started {
				return nil, net.ErrClosed
			}
		case err := <-connected:
			if err != nil {
				return nil, err
			}
			limit = time.After(tryTimeout)
		case h := <-t.made:
			return h, h.err
		case <-limit:
			return nil, fmt.Errorf("no connection to %s yet: %w", addr, context.DeadlineExceeded)
		case <-ctx.Done():
			return nil, fmt.Errorf("no connection to %s yet: %w", addr, ctx.Err())
		}
	}
}

// beginTry returns the context for a new attempt, and the time until it may begin.
func (t *target) beginTry() (wanted context.Context, delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.idle == nil || !t.mu.idle.Stop() {
		t.mu.wanted, t.mu.giveUp = context.WithCancel(t.dialer.closed)
	}
	if t.mu.handshakes > 0 {
		delay = time.Until(t.mu.notBefore)
	}
	return t.mu.wanted, delay
}

// endTry ends the attempts in progress: at once if this try was the last one, and otherwise unless another follows.
func (t *target) endTry(last bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last {
		t.mu.giveUp()
	} else {
		t.mu.idle = time.AfterFunc(keepFor, t.mu.giveUp)
	}
}

// attempt connects, and reports that to connected. This step lasts up to tryTimeout, or up to patience if no other attempt
// does so. It then passes the result of the handshake to t.made.
func (t *target) attempt(wanted context.Context, addr string, connected chan<- error) {
	limit := tryTimeout
	patient := t.patient.CompareAndSwap(false, true)
	if patient {
		limit = patience
	}
	ctx, cancel := context.WithTimeout(wanted, limit)
	raw, err := t.connect(ctx, addr)
	cancel()
	if patient {
		t.patient.Store(false)
	}
	if connected <- err; err != nil {
		return
	}
	h := t.secure(wanted, addr, raw)
	if h.err != nil {
		h.Conn = raw
		_ = raw.Close() // h.err says more
	}
	if wanted.Err() == nil {
		select {
		case t.made <- h:
			return
		case <-wanted.Done():
		}
	}
	_ = h.Close() // no call was sent on it
}

// secure makes the handshake. Each one in progress doubles the time until another attempt may begin, up to Pace.gapMax.
func (t *target) secure(wanted context.Context, addr string, raw net.Conn) *handshake {
	t.mu.Lock()
	gap := min(t.pace.gapMin<<min(t.mu.handshakes, 4), t.pace.gapMax/2)
	t.mu.handshakes, t.mu.notBefore = t.mu.handshakes+1, time.Now().Add(gap+rand.N(gap))
	t.mu.Unlock()
	ctx, cancel := context.WithTimeout(wanted, patience)
	defer cancel()
	remote := raw.RemoteAddr()
	slow := time.AfterFunc(tryTimeout/2, func() { t.dialer.Avoid(remote) })
	h := &handshake{err: limitUnacknowledged(raw, unacknowledgedMax)}
	if h.err == nil {
		h.Conn, h.info, h.err = t.creds.ClientHandshake(ctx, addr, raw)
	}
	if slow.Stop(); h.err != nil {
		t.dialer.Avoid(remote)
		h.err = fmt.Errorf("authentication handshake failed: %w", h.err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.handshakes--
	return h
}
