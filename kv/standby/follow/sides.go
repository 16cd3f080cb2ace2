package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/wait"
)

// This file has the calls with which tenants change sides. All can be repeated.

// ClockWaitMax is how long Open waits for this cluster's clock to pass the primary's last timestamp.
const ClockWaitMax = 30 * time.Second

// locals returns tenants for a job that does not call the Source, in the order of their ids.
func locals(ids []proto.TenantID) (tenants []Tenant) {
	for _, id := range slices.Sorted(slices.Values(ids)) {
		tenants = append(tenants, Tenant{Local: id})
	}
	return tenants
}

// checkCopied returns ErrCopying unless all tenants are consistent. It spares a call the wait for a long job.
func (f *Follower) checkCopied(ctx context.Context, tenants []Tenant) error {
	s, err := f.ledger.open(ctx)
	if err == nil && slices.ContainsFunc(tenants, func(t Tenant) bool { return !s.positions()[t.Local].consistent() }) {
		return ErrCopying
	}
	return err
}

// CatchUp returns nil once the tenants have applied all entries up to one of the primary's timestamps. 0 stands for one that is
// taken during the call.
func (f *Follower) CatchUp(ctx context.Context, tenants []Tenant, to proto.Timestamp) error {
	if err := f.checkCopied(ctx, tenants); err != nil {
		return err
	}
	return f.do(ctx, tenants, false, func(ctx context.Context, j *job) error { return j.catchUp(ctx, to) })
}

// Open ends the following of standbys, and prepares them for clients. It needs no Source. It returns the primary's timestamp up to
// which each has all writes. All timestamps that this cluster hands out afterwards are higher.
func (f *Follower) Open(ctx context.Context, ids []proto.TenantID) (map[proto.TenantID]proto.Timestamp, error) {
	tenants, kept := locals(ids), map[proto.TenantID]proto.Timestamp{}
	if err := f.checkCopied(ctx, tenants); err != nil {
		return nil, err
	}
	return kept, f.do(ctx, tenants, true, func(ctx context.Context, j *job) error {
		var newest proto.Timestamp
		collected := safepoint.Uniform(0)
		for _, t := range tenants {
			p := j.position(t)
			if !p.consistent() {
				return ErrCopying
			}
			kept[t.Local], newest = p.received, max(newest, p.received)
			collected = collected.Append(t.Local, p.safePoint).Append(t.Local+1, 0)
		}
		unapplied := j.applyStaged(ctx)
		if err := errors.Join(j.failed.Err(), unapplied); err != nil {
			return err
		}
		if err := f.awaitClock(ctx, newest); err != nil {
			return err
		}
		if err := (journal.Feed{Journal: f.cfg.Local, KV: f.cfg.KV}).Expect(ctx, kept); err != nil { // the old primary follows from there
			return err
		}
		wanted, err := f.cfg.SafePoints(ctx)
		if err != nil {
			return err
		}
		if err := j.store(ctx, tenants, func(_ Tenant, p position) position { p.opened = true; return p }); err != nil {
			return err
		}
		j.clearErrors()
		return f.cfg.Local.Open(ctx, ids, safepoint.Higher(wanted, collected), j.steps, f.cfg.Split)
	})
}

// awaitClock returns nil once this cluster's oracle has passed a timestamp.
func (f *Follower) awaitClock(ctx context.Context, at proto.Timestamp) error {
	for {
		now, err := f.cfg.Local.Now(ctx)
		if err != nil || now > at {
			return err
		}
		behind := time.Duration(at.Physical()-now.Physical()+1) * time.Millisecond
		if behind > ClockWaitMax {
			return fmt.Errorf("this cluster's clock is %v behind the primary's last write; correct it, "+
				"or promote with --advance-clock", behind.Round(time.Second))
		}
		if err := (wait.Real{}).Sleep(ctx, behind); err != nil {
			return err
		}
	}
}

// Follow gives a position to primaries that have become standbys, and have no write above the timestamp from. A tenant that
// follows already keeps its position, because the new primary may have written since. Follow fails if that lies above from.
func (f *Follower) Follow(ctx context.Context, ids []proto.TenantID, from proto.Timestamp) error {
	own, failed := f.cfg.Local.Staged(ctx, journal.At(ids, from), from)
	if err := failed.Err(); err != nil {
		return err
	}
	safe := safepoint.Decode(own.SafePoints)
	return f.do(ctx, locals(ids), true, func(ctx context.Context, j *job) error {
		if slices.ContainsFunc(j.tenants, func(t Tenant) bool { return j.position(t).received > from }) {
			return errOvertaken
		}
		j.clearErrors()
		return j.store(ctx, j.tenants, func(t Tenant, p position) position {
			if p.received == 0 || p.opened {
				p = position{received: from, applied: from}
			}
			p.safePoint = max(p.safePoint, min(safe.Of(t.Local), from))
			return p
		})
	})
}

// Forget deletes the positions of tenants that Run no longer gets.
func (f *Follower) Forget(ctx context.Context, ids []proto.TenantID) error {
	return f.do(ctx, locals(ids), true, func(ctx context.Context, j *job) error {
		j.clearErrors()
		return j.store(ctx, j.tenants, func(Tenant, position) position { return position{} })
	})
}

func (j *job) clearErrors() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range j.tenants {
		j.states[t.Local].err = nil
	}
}
