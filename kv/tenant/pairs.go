package tenant

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	pb "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file stores the roles of paired tenants. Package kv/standby/pair decides them.

const (
	// pairPrefix begins the keys of the PairRecords. Each change also writes fencesKey, so leaders learn them with the fences.
	pairPrefix = "tenant/pair/"
	// pairsPerCommit bounds the tenants whose roles change in one Commit.
	pairsPerCommit = 1000

	unpaired   = vipkvpb.PairRole_PAIR_ROLE_UNSPECIFIED
	primary    = vipkvpb.PairRole_PAIR_ROLE_PRIMARY
	standby    = vipkvpb.PairRole_PAIR_ROLE_STANDBY
	superseded = vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED
)

func numbered(prefix string, t uint32) string { return fmt.Sprintf("%s%010d", prefix, t) }

// Elsewhere reports whether the peer serves a tenant that has this role.
func Elsewhere(role vipkvpb.PairRole) bool { return role == standby || role == superseded }

// JournalOf returns the name of a tenant's journal, or 0 if that has ended. p may be nil.
func JournalOf(p *internalpb.PairRecord) uint64 {
	if p.GetRole() == standby || p.GetRole() == primary && p.Step == internalpb.PairRecord_STEADY {
		return p.Journal // a stale standby still applies what it has received
	}
	return 0
}

// Pairs returns the PairRecords, ordered by tenant.
func (r *Registry) Pairs(ctx context.Context) ([]*internalpb.PairRecord, error) {
	return ListPairs(ctx, r.cfg.KV)
}

// ListPairs is Registry.Pairs for a caller without a registry.
func ListPairs(ctx context.Context, kv SystemKV) ([]*internalpb.PairRecord, error) {
	items, err := kv.Scan(ctx, pairPrefix)
	pairs := make([]*internalpb.PairRecord, len(items))
	for i, item := range items {
		pairs[i] = new(internalpb.PairRecord)
		err = cmp.Or(err, unmarshal(item, pairs[i]))
	}
	return pairs, err
}

// writes collects a Commit.
type writes struct {
	conditions []Condition
	mutations  []Mutation
	err        error
}

func (w *writes) require(key string, version uint64) {
	w.conditions = append(w.conditions, Condition{key, version})
}

func (w *writes) put(key string, record pb.Message) {
	m, err := putRecord(key, record)
	w.mutations, w.err = append(w.mutations, m), cmp.Or(w.err, err)
}

func (w *writes) touch(key string) {
	w.mutations = append(w.mutations, Mutation{Key: key, Value: []byte{1}})
}

func (w *writes) delete(keys ...string) {
	for _, key := range keys {
		w.mutations = append(w.mutations, Mutation{Key: key, Delete: true})
	}
}

func (w *writes) commit(ctx context.Context, kv SystemKV) error {
	if w.err != nil {
		return w.err
	}
	return kv.Commit(ctx, w.conditions, w.mutations)
}

// ChangePairs applies change to a copy of each record, and stores the result. It skips a tenant whose stored record differs
// from the given one. A record with the generation 0 stands for one that does not exist. A change to the step REMOVED
// deletes the tenant, and frees its name and credentials at once.
func (r *Registry) ChangePairs(ctx context.Context, pairs []*internalpb.PairRecord, change func(*internalpb.PairRecord)) error {
	pairs = slices.SortedFunc(slices.Values(pairs), func(a, b *internalpb.PairRecord) int { return cmp.Compare(a.Tenant, b.Tenant) })
	for chunk := range slices.Chunk(pairs, pairsPerCommit) {
		if err := retryChange(func() error { return r.tryChangePairs(ctx, chunk, change) }); err != nil {
			return fmt.Errorf("change the roles of tenants: %w", err)
		}
	}
	return nil
}

func (r *Registry) tryChangePairs(ctx context.Context, pairs []*internalpb.PairRecord, change func(*internalpb.PairRecord)) error {
	stored := map[string]Item{}
	for _, prefix := range []string{pairPrefix, idPrefix} {
		items, err := r.cfg.KV.ScanSpan(ctx, Span{Start: numbered(prefix, pairs[0].Tenant), End: numbered(prefix, pairs[len(pairs)-1].Tenant+1)})
		if err != nil {
			return err
		}
		for _, item := range items {
			stored[item.Key] = item
		}
	}
	started, err := r.Starts(ctx)
	if err != nil {
		return err
	}
	var w writes
	for _, from := range pairs {
		key, recordKey := numbered(pairPrefix, from.Tenant), numbered(idPrefix, from.Tenant)
		present, record := new(internalpb.PairRecord), new(internalpb.TenantRecord)
		if err := cmp.Or(unmarshal(stored[key], present), unmarshal(stored[recordKey], record)); err != nil {
			return err
		}
		if present.Generation+from.Generation != 0 && !pb.Equal(present, from) {
			continue
		}
		to := pb.CloneOf(from)
		if change(to); from.Role == unpaired && to.Role != unpaired && (record.Name != to.Name || !Pairable(record)) {
			continue
		}
		w.require(key, stored[key].Version)
		if w.put(key, to); to.Role == from.Role && to.Generation == from.Generation {
			continue
		}
		addStartsOfRole(record, started, from, to)
		r.branchIfPromoted(record, from, to)
		if err := r.changeRole(ctx, &w, record, to); err != nil {
			return err
		}
		w.require(recordKey, stored[recordKey].Version)
		w.put(recordKey, record)
	}
	if len(w.mutations) == 0 {
		return nil
	}
	w.touch(fencesKey)
	return w.commit(ctx, r.unguarded)
}

// Pairable reports whether a tenant's phase lets it get a standby.
func Pairable(record *internalpb.TenantRecord) bool {
	return record.Phase == active || record.Phase == suspended && !record.SuspendedForSwap
}

// changeRole gives a tenant's record the role of p, and adds the other writes that follow from it.
func (r *Registry) changeRole(ctx context.Context, w *writes, record *internalpb.TenantRecord, p *internalpb.PairRecord) error {
	t, was := proto.TenantID(record.Id), record.PairRole
	record.PairRole, record.Generation = p.Role, p.Generation
	switch rotates := len(record.Keys.GetDeks()) > 1; {
	case p.Step == internalpb.PairRecord_REMOVED:
		return r.removeCopy(ctx, w, record)
	case rotates && Elsewhere(p.Role):
		w.delete(rotationKey(t))
	case rotates && Elsewhere(was): // the new primary carries the rotation out, from its first step
		w.put(rotationKey(t), &internalpb.RotationRecord{Progress: &vipkvpb.KeyRotation{DataKey: encryption.NewestDEK(record.Keys),
			StartedMs: r.cfg.Now().UnixMilli(), Phase: vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_DISTRIBUTING}})
	}
	return nil
}

// removeCopy begins the deletion of a tenant that lives on in the peer. It leaves no DeletedKeysRecord, so no shred in this
// cluster can destroy the external key that the peer still uses.
func (r *Registry) removeCopy(ctx context.Context, w *writes, record *internalpb.TenantRecord) error {
	t := proto.TenantID(record.Id)
	listed, err := r.listedKeys(ctx, t)
	for entry, checked := range listed {
		w.delete(entry, checked)
	}
	w.delete(nameKey(record.Name), fenceKey(t), heldKey(t), numbered(markPrefix, record.Id))
	record.Name, record.Phase, record.Keys = fmt.Sprintf("%.40s.removed-%d", record.Name, t), deleting, nil
	w.require(nameKey(record.Name), 0)
	w.put(nameKey(record.Name), &internalpb.TenantRecord{Id: record.Id, Name: record.Name})
	w.put(deletionKey(t), &internalpb.DeletionRecord{Name: record.Name})
	return err
}
