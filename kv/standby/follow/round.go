package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// round advances the job's tenants by one round, at most to a timestamp if that is not 0. more is true if the primary has
// further entries.
func (j *job) round(ctx context.Context, limit proto.Timestamp) (more bool, err error) {
	if err := j.checkCopies(ctx); err != nil {
		return false, err
	}
	if err := j.applyStaged(ctx); err != nil || len(j.failed) == len(j.tenants) {
		return false, err
	}
	round, err := j.pull(ctx, func(t Tenant) proto.Timestamp { return j.position(t).received }, limit)
	if err != nil {
		return false, err
	}
	j.noteVolumes(round)
	to, safe, idle := proto.Timestamp(round.To), safepoint.Decode(round.SafePoints), len(round.Entries) == 0
	j.fail(j.cfg.Local.Stage(ctx, round.Entries, j.steps))
	err = j.store(ctx, j.tenants, func(t Tenant, p position) position {
		// The garbage collection in these entries had a safe point below their timestamps.
		p.received, p.safePoint = max(p.received, to), max(p.safePoint, min(safe.Of(t.Remote), to))
		if idle {
			return p.appliedTo(to)
		}
		return p
	})
	if err == nil && !idle {
		err = j.apply(ctx, j.tenants, round)
	}
	if err != nil {
		return false, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, t := range j.remaining(j.tenants) {
		j.states[t.Local].followed = j.position(t).applied
	}
	return round.More, nil
}

// pull reads a round of the remaining tenants from the Source, and gives its entries the ids of this cluster.
func (j *job) pull(ctx context.Context, after func(Tenant) proto.Timestamp, limit proto.Timestamp) (*internalpb.JournalRoundResponse, error) {
	req, byRemote := &internalpb.JournalRoundRequest{To: uint64(limit), BytesMax: j.bytesMax}, map[uint32]Tenant{}
	for _, t := range j.remaining(j.tenants) {
		req.Tenants, byRemote[uint32(t.Remote)] = append(req.Tenants, t.at(after(t))), t
	}
	round, err := j.source().Round(ctx, req)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(round.Failures, (*internalpb.JournalFailure).GetGone) {
		// The commit proves that no other node has advanced the positions, and trimmed up to them.
		if err := j.commit(ctx, nil); err != nil {
			return nil, err
		}
	}
	for _, f := range round.Failures {
		if t, asked := byRemote[f.Tenant]; asked {
			j.failed[t.Local] = failureError(f)
		}
	}
	for i, e := range round.Entries {
		t, asked := byRemote[e.Tenant]
		if !asked || e.At <= uint64(after(t)) || e.At > min(round.To, uint64(keys.NewestVersion)) || i > 0 && e.At < round.Entries[i-1].At {
			return nil, errors.New("the other cluster has sent an entry that does not belong into the round")
		}
		if _, err := journal.Rekey(e.Batch, t.Local); err != nil {
			return nil, fmt.Errorf("the other cluster has sent a damaged entry: %w", err)
		}
		e.Tenant = uint32(t.Local)
	}
	return round, nil
}

// effects returns the net effect of entries on each remaining tenant.
func (j *job) effects(entries []*internalpb.JournalEntry) map[proto.TenantID]journal.Effect {
	writes := map[proto.TenantID][]storage.Op{}
	for _, e := range entries {
		t := proto.TenantID(e.Tenant)
		b, err := storage.Decode(e.Batch)
		if writes[t] = slices.AppendSeq(writes[t], b.Ops); err != nil {
			j.failed[t] = fmt.Errorf("a staged entry is damaged: %w", err)
		}
	}
	effects := make(map[proto.TenantID]journal.Effect, len(writes))
	for t, ops := range writes {
		if j.failed[t] == nil {
			effects[t] = journal.Reduce(ops)
		}
	}
	return effects
}

// apply applies a received round to its tenants, and records that.
func (j *job) apply(ctx context.Context, tenants []Tenant, round *internalpb.JournalRoundResponse) error {
	j.fail(j.cfg.Local.Apply(ctx, j.effects(round.Entries), j.steps))
	return j.store(ctx, tenants, func(_ Tenant, p position) position { return p.appliedTo(proto.Timestamp(round.To)) })
}

// applyStaged applies what an interrupted job has received (I1).
func (j *job) applyStaged(ctx context.Context) error {
	for {
		var behind []Tenant
		var from []*internalpb.JournalTenant
		var to proto.Timestamp
		for _, t := range j.remaining(j.tenants) {
			if p := j.position(t); p.applied < p.received && (to == 0 || p.received == to) {
				to, behind = p.received, append(behind, t)
				from = append(from, &internalpb.JournalTenant{Id: uint32(t.Local), At: uint64(p.applied)})
			}
		}
		if to == 0 {
			return nil
		}
		round, failed := j.cfg.Local.Staged(ctx, from, to)
		j.fail(failed)
		// The commit proves that no other node has applied and trimmed some of the entries before the read.
		if err := j.commit(ctx, nil); err != nil {
			return err
		}
		if err := j.apply(ctx, behind, round); err != nil {
			return err
		}
	}
}

// catchUp runs rounds until all tenants have applied the entries up to a timestamp, or all that there are if that is 0.
func (j *job) catchUp(ctx context.Context, to proto.Timestamp) error {
	for {
		behind := false
		for _, t := range j.tenants {
			switch p := j.position(t); {
			case p.needsRows():
				return ErrCopying
			case to != 0 && p.applied >= to:
			case p.opened:
				return errOpened
			default:
				behind = true
			}
		}
		if !behind {
			return nil
		}
		more, err := j.round(ctx, to)
		if err = errors.Join(j.failed.Err(), err); err != nil || to == 0 && !more {
			return err
		}
	}
}
