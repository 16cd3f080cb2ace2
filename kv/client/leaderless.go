package client

import (
	"errors"
	"sync"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// A node refuses the calls for a range that has had no leader for a second, so that they do not fill the window. They then
// wait here. Calls to other ranges keep ending the pool's outage, so each such range has an outage of its own, which paces
// the retries of its calls.

// rangeOutagesMax bounds the ranges of which a pool remembers an outage.
const rangeOutagesMax = 4096

type rangeOutages struct {
	mu      sync.Mutex
	byRange map[uint64]*outage
}

func (r *rangeOutages) of(rangeID uint64) *outage {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.byRange[rangeID]
	if o == nil {
		if r.byRange == nil || len(r.byRange) >= rangeOutagesMax {
			r.byRange = map[uint64]*outage{}
		}
		o = new(outage)
		r.byRange[rangeID] = o
	}
	return o
}

// leaderless describes the range that a call waits for. The zero value means none.
type leaderless struct {
	err    error
	outage *outage // nil in a simulation
}

// noteLeaderless sets state.leaderless after a failed attempt, and reports whether err says that a range has no leader.
// An attempt without an answer changes nothing.
func (c *Client) noteLeaderless(err error, v verdict, state *callState) bool {
	notLeader, ok := errors.AsType[*rpcerr.NotLeaderError](err)
	if !ok || notLeader.LeaderEndpoint != "" {
		if !v.maybeDone && !v.noAnswer && !v.shed {
			state.leaderless = leaderless{}
		}
		return false
	}
	if state.leaderless.err = err; state.unserved {
		state.leaderless.outage = c.pool.rangeOutages.of(notLeader.RangeId)
		state.leaderless.outage.failed()
	}
	return true
}

// cause returns the range's error, unless another call has found the range back since.
func (l leaderless) cause() error {
	if l.outage != nil && !l.outage.lasts.Load() {
		return nil
	}
	return l.err
}

// allowsRetry reports whether both the range's outage and that of the pool allow a retry now, and counts it if so.
func (l leaderless) allowsRetry(ofPool *outage) bool {
	if l.outage == nil {
		return ofPool.allowsRetry()
	}
	return l.outage.isDue() && ofPool.allowsRetry() && l.outage.allowsRetry()
}

// end records that the call was served, so that the range's other calls may retry.
func (l leaderless) end() {
	if l.outage != nil {
		l.outage.end()
	}
}
