package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	roundInterval = 500 * time.Millisecond
	trimInterval  = 2 * time.Second
	// fullPause follows a first copy that lacks disk space. That may last for days, and each attempt fetches pages over the link
	// that other standbys need.
	fullPause = 10 * time.Second
	// tickSlack is how early a job may start, because two readings of one tick differ slightly.
	tickSlack = time.Millisecond
	// nearMillis is how far apart the positions of tenants in one round may be. A bounded round of a tenant that is further behind
	// would bring the others nothing.
	nearMillis = 3000
)

// class is a kind of job. Each has its own limit, so neither first copies nor tenants that are stuck delay the others.
type class int

const (
	following class = iota
	retrying
	copying
	classes
)

// jobsMax bounds the jobs of a class in one lane, and with them the memory of a follower.
func (c class) jobsMax() int { return [classes]int{following: 4, retrying: 2, copying: 16}[c] }

// runner is one call of Run.
type runner struct {
	*Follower
	jobs    sync.WaitGroup
	wake    chan struct{}       // capacity 1; a job has ended
	running [Lanes][classes]int // guarded by Follower.mu
}

// Run copies and follows the standbys that list returns, until ctx ends. It calls list often, from several goroutines. A standby
// without a position gets its first copy, and must be a new tenant.
func (f *Follower) Run(ctx context.Context, list func() []Tenant) error {
	r := &runner{Follower: f, wake: make(chan struct{}, 1)}
	defer r.jobs.Wait()
	r.jobs.Go(func() { f.trim(ctx, list, f.cfg.Source, func(t Tenant) proto.TenantID { return t.Remote }) })
	r.jobs.Go(func() { f.trim(ctx, list, f.cfg.Local, func(t Tenant) proto.TenantID { return t.Local }) })
	for ctx.Err() == nil {
		if len(list()) > 0 {
			if s, err := f.ledger.open(ctx); err == nil { // Status reports the error
				r.startDue(ctx, s, list())
			}
		}
		tick, cancel := context.WithDeadline(ctx, nextTick(0))
		_ = wait.Real{}.Await(tick, r.wake)
		cancel()
	}
	return nil
}

// nextTick returns the next multiple of roundInterval after a delay. Tenants that are due at the same tick can share a round.
func nextTick(delay time.Duration) time.Time {
	now := time.Now().Add(delay)
	return now.Add(roundInterval - time.Duration(now.UnixNano())%roundInterval)
}

// startDue starts jobs for the tenants that are due, those that have waited longest first.
func (r *runner) startDue(ctx context.Context, s *session, tenants []Tenant) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var due [Lanes][classes][]Tenant
	all, now := s.positions(), time.Now().Add(tickSlack)
	for _, t := range tenants {
		lane, c := r.laneLocked(t), following
		switch st, p := r.stateLocked(t.Local), all[t.Local]; {
		case st.job != nil || st.wanted > 0 || st.due.After(now) || p.opened:
			continue
		case p.needsRows():
			lane, c = Loud, copying
		case st.err != nil:
			c = retrying
		}
		due[lane][c] = append(due[lane][c], t)
	}
	for lane := range Lanes {
		for c := range classes {
			r.startSharedLocked(ctx, s, lane, c, due[lane][c])
		}
	}
}

// startSharedLocked divides the due tenants of a lane and class among as many jobs as may start.
func (r *runner) startSharedLocked(ctx context.Context, s *session, lane Lane, c class, rest []Tenant) {
	all := s.positions()
	slices.SortFunc(rest, func(a, b Tenant) int { return r.states[a.Local].due.Compare(r.states[b.Local].due) })
	for len(rest) > 0 && r.running[lane][c] < c.jobsMax() {
		together, at := []Tenant{rest[0]}, all[rest[0].Local].received.Physical()
		rest = slices.DeleteFunc(rest[1:], func(t Tenant) bool {
			apart := all[t.Local].received.Physical() - at
			near := c != copying && max(apart, -apart) <= nearMillis && r.states[t.Local].floods == r.states[together[0].Local].floods
			if near {
				together = append(together, t)
			}
			return near
		})
		r.startLocked(ctx, s, lane, c, together)
	}
}

func (r *runner) startLocked(ctx context.Context, s *session, lane Lane, c class, tenants []Tenant) {
	ctx, cancel := context.WithCancel(ctx)
	j := r.beginLocked(tenants, cancel)
	j.session, j.lane = s, lane
	if lane == Quiet || lane == BoundedQuiet {
		j.bytesMax = quietRoundBytes
	}
	r.running[lane][c]++
	r.jobs.Go(func() {
		defer wait.Signal(r.wake)
		defer j.end()
		var more bool
		var err error
		due := nextTick(tickSlack)
		if c == copying {
			err = j.firstCopy(ctx)
		} else if more, err = j.round(ctx, 0); more {
			due = time.Now()
		}
		r.finish(j, c, due, err, ctx.Err() != nil)
	})
}

// finish records the outcome of a job.
func (r *runner) finish(j *job, c class, due time.Time, jobErr error, cancelled bool) {
	var newErr error
	stopped, retryAt := 0, nextTick(tickSlack)
	r.mu.Lock()
	r.running[j.lane][c]--
	for _, t := range j.tenants {
		st, err := r.states[t.Local], cmp.Or(j.failed[t.Local], jobErr)
		if errors.Is(err, errExcess) {
			continue // it stays due, in a loud lane
		}
		if st.due = due; err != nil {
			st.due = retryAt
		}
		if _, full := errors.AsType[*rpcerr.DiskFullError](err); full && c == copying {
			st.due = nextTick(fullPause)
		}
		if cancelled || errors.Is(err, errOvertaken) {
			continue
		}
		if err != nil && st.err == nil {
			stopped, newErr = stopped+1, err
		}
		st.err = err
	}
	r.mu.Unlock()
	if newErr != nil {
		r.cfg.Logger.Info("standbys cannot follow their primaries now", "tenants", stopped, "error", newErr)
	}
}

// trim deletes the applied entries on one side, where the tenants have the given ids, until ctx ends. On the standby these are
// the staged ones, and the journal that it has written before a switch.
func (f *Follower) trim(ctx context.Context, list func() []Tenant, side Source, id func(Tenant) proto.TenantID) {
	trimmed := map[Tenant]proto.Timestamp{}
	for (wait.Real{}).Sleep(ctx, trimInterval) == nil {
		req, tenants, next := &internalpb.JournalTrimRequest{After: uint64(keys.NewestVersion)}, list(), map[Tenant]proto.Timestamp{}
		f.mu.Lock()
		for _, t := range tenants {
			if next[t] = f.stateLocked(t.Local).followed; next[t] > trimmed[t] {
				req.Tenants = append(req.Tenants, &internalpb.JournalTenant{Id: uint32(id(t)), Journal: t.Journal, At: uint64(next[t])})
				req.After = min(req.After, uint64(trimmed[t]))
			}
		}
		f.mu.Unlock()
		if len(req.Tenants) == 0 {
			continue
		}
		if _, err := side.Trim(ctx, req); err == nil { // otherwise rounds fail too, and report it
			trimmed = next
		}
	}
}
