package follow

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
)

// job is work on some tenants. One goroutine owns it, and only steps may be called from others.
type job struct {
	*Follower
	tenants []Tenant
	cancel  context.CancelFunc
	done    chan struct{} // closed by end

	lane     Lane
	bytesMax uint64 // see JournalRoundRequest
	session  *session
	failed   journal.Failures // the job goes on without these tenants

	step     atomic.Uint64 // of its last commit
	renewing chan struct{} // capacity 1
}

// beginLocked begins a job for tenants that have none.
func (f *Follower) beginLocked(tenants []Tenant, cancel context.CancelFunc) *job {
	j := &job{Follower: f, tenants: tenants, cancel: cancel, done: make(chan struct{}), lane: f.laneLocked(tenants...),
		failed: journal.Failures{}, renewing: make(chan struct{}, 1)}
	for _, t := range tenants {
		f.stateLocked(t.Local).job = j
	}
	return j
}

func (j *job) end() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range j.tenants {
		j.states[t.Local].job = nil
	}
	j.cancel()
	close(j.done)
}

// do runs work as a job, after the tenants' other jobs. If urgent is true, it cancels those, because they may wait for a lost site.
func (f *Follower) do(ctx context.Context, tenants []Tenant, urgent bool, work func(context.Context, *job) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.want(tenants, 1)
	defer f.want(tenants, -1)
	j, own := f.tryBegin(tenants, cancel)
	for ; !own; j, own = f.tryBegin(tenants, cancel) {
		if urgent {
			j.cancel()
		}
		select {
		case <-j.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer j.end()
	if j.session, err = f.ledger.open(ctx); err != nil {
		return err
	}
	return work(ctx, j)
}

func (f *Follower) want(tenants []Tenant, change int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range tenants {
		f.stateLocked(t.Local).wanted += change
	}
}

// tryBegin begins a job, or returns one that is in the way.
func (f *Follower) tryBegin(tenants []Tenant, cancel context.CancelFunc) (j *job, own bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range tenants {
		if other := f.states[t.Local].job; other != nil {
			return other, false
		}
	}
	return f.beginLocked(tenants, cancel), true
}

func (j *job) position(t Tenant) position { return j.session.positions()[t.Local] }

func (j *job) fail(more journal.Failures) { maps.Copy(j.failed, more) }

// remaining returns those of some tenants that have not failed.
func (j *job) remaining(tenants []Tenant) []Tenant {
	return slices.DeleteFunc(slices.Clone(tenants), func(t Tenant) bool { return j.failed[t.Local] != nil })
}

// store changes the positions of the remaining ones among some tenants. Later commands get a higher step than earlier ones.
func (j *job) store(ctx context.Context, tenants []Tenant, change func(Tenant, position) position) error {
	changes := positions{}
	for _, t := range j.remaining(tenants) {
		changes[t.Local] = change(t, j.position(t))
	}
	if len(changes) == 0 {
		return nil
	}
	return j.commit(ctx, changes)
}

func (j *job) commit(ctx context.Context, changes positions) error {
	step, err := j.session.commit(ctx, changes)
	if err == nil {
		j.step.Store(uint64(step))
	}
	return err
}

// steps implements journal.Steps.
func (j *job) steps(ctx context.Context, late proto.Timestamp) (_ proto.Timestamp, err error) {
	if j.step.Load() <= uint64(late) {
		j.renewing <- struct{}{}
		defer func() { <-j.renewing }()
		if j.step.Load() <= uint64(late) {
			if err = j.commit(ctx, nil); err != nil {
				j.cancel() // or each waiting command would try it again
			}
		}
	}
	return proto.Timestamp(j.step.Load()), err
}
