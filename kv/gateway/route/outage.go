package route

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// A call that waits for a range holds places that calls to other ranges need: in its client's window, in its pipe, and in its
// tenant's share of the node. So once a range is known to be unavailable, the router refuses most commands of clients for it.
// Such calls then wait in their clients, where they hold nothing.
//
// A command that gets no answer proves little: it may wait for a lock, the oracle or its tenant's turn. It only starts a probe,
// which needs nothing but a leader. Commands are refused only while that probe goes unanswered.

// Caller says on whose behalf a command is sent, and so how long it may wait for an unavailable range.
type Caller uint8

const (
	// Patient is the node itself, an operator or a watch. Its commands are never refused.
	Patient Caller = iota
	// Plain is a client that may not retry. It waits out even a slow failover. After plainAfterMs, up to plainWaitsMax commands go on waiting.
	Plain
	// Bulky is like Plain, but holds much memory and one of its tenant's few turns for large requests. If it can give those up
	// (Config.StepAside), it waits until its deadline, and otherwise only for failoverMs.
	Bulky
	// Retrying is an SDK. After retryingAfterMs, up to retryingWaitsMax commands go on waiting, until a failover should be over.
	Retrying
)

const (
	// A command starts a probe if it has been in progress for suspectAfterMs, and its range has answered nothing in that time.
	suspectAfterMs = 500
	// A probe must have gone unanswered for probeMs before any command is refused.
	probeMs = 200
	// These count from the time when the range fell silent. Most failovers end within the first, and all within the second,
	// unless the disks are slow: each step of an election waits for one.
	retryingAfterMs, failoverMs, plainAfterMs = 1000, 3000, 10_000
	// These bound the commands that go on waiting, for all ranges together. The first is far below an SDK's window.
	retryingWaitsMax, plainWaitsMax = 16, 64
	// The commands that have stepped aside hold no turns, and all resume at once. So only resumedMax of them make an attempt
	// at one range at a time.
	resumedMax = 2
	// A command that has stepped aside fails this long before its deadline, so that its caller learns the cause and the outcome.
	noticeTime = 100 * time.Millisecond
	// A probe ends when no client has asked for its range for forgetAfterMs.
	forgetAfterMs = 10_000
	// probesMax bounds the probes in progress. Commands for further ranges wait until their deadlines.
	probesMax = 1024
)

// outage describes a range whose probe is in progress. Its times are on the clock Config.MonotonicMs.
type outage struct {
	rangeID           uint64
	sinceMs, probedMs int64         // when the range fell silent, and when the probe began
	askedMs           atomic.Int64  // when a client last wanted the range
	ended             chan struct{} // closed when the range has answered, or is forgotten
	stopProbe         context.CancelFunc
}

// outages has the outages that a Router knows.
type outages struct {
	count   atomic.Int32 // len(byRange); while it is 0, commands do not take mu
	waiting atomic.Int32 // see retryingWaitsMax
	probes  sync.WaitGroup
	resumed *wait.Turns[uint64] // by range; see resumedMax

	mu      sync.Mutex
	byRange map[uint64]*outage
	closed  bool
}

// of returns the outage of a range, or nil.
func (s *outages) of(rangeID uint64) *outage {
	if s.count.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byRange[rangeID]
}

// end ends an outage, unless it is nil or has ended.
func (s *outages) end(o *outage) {
	if o == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRange[o.rangeID] == o {
		delete(s.byRange, o.rangeID)
		s.count.Add(-1)
		close(o.ended)
		o.stopProbe()
	}
}

// Close ends the probes, and waits for them. The router then still sends commands, but refuses none.
func (r *Router) Close() {
	s := &r.outages
	s.mu.Lock()
	s.closed = true
	for _, o := range s.byRange {
		o.stopProbe()
	}
	s.mu.Unlock()
	s.probes.Wait()
}

func (r *Router) callerOf(ctx context.Context) Caller {
	if r.cfg.CallerOf == nil {
		return Patient
	}
	return r.cfg.CallerOf(ctx)
}

// suspect takes note of an attempt that has found no leader, or got no answer. beganMs is the start of its command.
func (r *Router) suspect(ctx context.Context, loc *location, route mvcc.Route, beganMs int64) {
	now, id, s := r.cfg.MonotonicMs(), loc.desc.RangeId, &r.outages
	// A command may have waited long for something else, and the time of the last answer is lost with an evicted location.
	sinceMs := max(beganMs, loc.lastAnswerMs.Load(), now-retryingAfterMs)
	if now-sinceMs < suspectAfterMs || r.callerOf(ctx) == Patient {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.byRange[id] != nil || len(s.byRange) >= probesMax {
		return
	}
	probing, stop := context.WithCancel(context.Background())
	o := &outage{rangeID: id, sinceMs: sinceMs, probedMs: now, ended: make(chan struct{}), stopProbe: stop}
	o.askedMs.Store(now)
	s.byRange[id] = o
	s.count.Add(1)
	s.probes.Add(1)
	route.Key = slices.Clone(route.Key)
	r.cfg.Wait.Go(func() {
		defer s.probes.Done()
		defer s.end(o)
		r.probe(probing, o, route)
	})
}

// probe returns when the range has a leader, no longer holds the route, or is not wanted any more.
//
// It sends a read with an epoch that no range has. A leader refuses that as soon as it has checked that it leads, so the
// answer needs no tenant's key, no timestamp and no lock.
func (r *Router) probe(ctx context.Context, o *outage, route mvcc.Route) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: proto.SystemTenant, Message: &vipkvpb.GetRequest{Key: []byte("probe")}})
	if err != nil {
		return
	}
	noEpoch := &internalpb.Descriptor{RangeId: o.rangeID, Epoch: &internalpb.Epoch{}}
	var awaitsLate atomic.Bool
	for pauses := r.newBackoff(); r.cfg.MonotonicMs()-o.askedMs.Load() < forgetAfterMs; {
		limited, cancel := r.cfg.Wait.WithTimeout(ctx, r.cfg.AttemptTimeout)
		loc, store, err := r.locate(limited, route)
		if cancel(); err == nil {
			if loc.desc.RangeId != o.rangeID {
				return
			}
			var timedOut bool
			if _, timedOut, err = r.attempt(ctx, r.cfg.AttemptTimeout, store, noEpoch, cmd); !isUnanswered(err) {
				return
			}
			// The store may be a leader that answers late. But longer attempts at dead stores would delay the search, so
			// one such attempt runs beside it.
			if r.handleError(loc, store, err, timedOut); timedOut && awaitsLate.CompareAndSwap(false, true) {
				r.outages.probes.Add(1)
				r.cfg.Wait.Go(func() {
					defer r.outages.probes.Done()
					defer awaitsLate.Store(false)
					if _, _, err := r.attempt(ctx, r.cfg.Timeout, store, noEpoch, cmd); !isUnanswered(err) {
						r.outages.end(o)
					}
				})
			}
		}
		if r.cfg.Wait.Sleep(ctx, pauses.after(err)) != nil {
			return
		}
	}
}

// isUnanswered reports whether the error of an attempt leaves it open that the range has no leader.
func isUnanswered(err error) bool {
	_, notLeader := errors.AsType[*rpcerr.NotLeaderError](err)
	return notLeader || err != nil && rpcerr.RetryOf(err) == rpcerr.Unknown
}

// stepsAside reports whether a command is Bulky, and has given up its turn and its memory to wait for the end of the outage.
func (r *Router) stepsAside(ctx context.Context, o *outage) bool {
	return r.callerOf(ctx) == Bulky && r.cfg.MonotonicMs()-o.probedMs >= probeMs && r.cfg.StepAside(ctx)
}

// awaitEnd reports whether the outage has ended in time. Each attempt would send a large request again, so it leaves them to
// the probe.
func (r *Router) awaitEnd(ctx context.Context, o *outage) bool {
	for ctx.Err() == nil {
		pause := forgetAfterMs / 2 * time.Millisecond
		if left, known := wait.Left(ctx, r.cfg.Wait); known {
			if pause = min(pause, left-noticeTime); pause <= 0 {
				break
			}
		}
		o.askedMs.Store(r.cfg.MonotonicMs())
		limited, cancel := r.cfg.Wait.WithTimeout(ctx, pause)
		err := r.cfg.Wait.Await(limited, o.ended)
		if cancel(); err == nil {
			return true
		}
	}
	return false
}

// mayWait reports whether a command may make an attempt at a range that has an outage. counted says whether the command is
// among outages.waiting. If mayWait sets it, the caller must take the command off when it ends.
func (r *Router) mayWait(ctx context.Context, o *outage, cmd *mvcc.Command, counted *bool) bool {
	by, now := r.callerOf(ctx), r.cfg.MonotonicMs()
	if by == Patient {
		return true
	}
	o.askedMs.Store(now)
	var waitsMax int32
	switch silentMs := now - o.sinceMs; {
	case by == Plain:
		if silentMs < plainAfterMs {
			return true
		}
		waitsMax = plainWaitsMax
	case silentMs >= failoverMs:
	case by == Bulky || silentMs < retryingAfterMs || cmd.Settles: // intents that stay behind would hold up other calls
		return true
	default:
		waitsMax = retryingWaitsMax
	}
	if *counted && waitsMax > 0 {
		return true
	}
	if r.outages.waiting.Add(1) <= waitsMax {
		*counted = true
		return true
	}
	r.outages.waiting.Add(-1)
	// Another attempt could hang for a whole AttemptTimeout, so the command waits for the probe instead.
	young, cancel := r.cfg.Wait.WithTimeout(ctx, time.Duration(max(0, o.probedMs+probeMs-now))*time.Millisecond)
	defer cancel()
	return r.cfg.Wait.Await(young, o.ended) == nil
}

// giveUp returns the error of a command that has been refused, or whose time is up. rangeID is that of its last attempt.
// If the range is unavailable, a client's error names it.
func (r *Router) giveUp(ctx context.Context, rangeID uint64, lastErr error, maybeWritten bool) error {
	if o := r.outages.of(rangeID); o != nil && r.cfg.MonotonicMs()-o.probedMs >= probeMs && r.callerOf(ctx) != Patient {
		return unavailable(rangeID, maybeWritten)
	}
	return r.deadlineError(ctx, lastErr, maybeWritten)
}

// unavailable returns the error for a command whose range has no leader. It keeps I2.
func unavailable(rangeID uint64, maybeWritten bool) error {
	var err error = &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: rangeID}}
	if maybeWritten {
		err = rpcerr.Ambiguous(fmt.Sprintf("an attempt got no answer (%v)", err))
	}
	return fmt.Errorf("%w: %w", mvcc.ErrUnavailable, err)
}
