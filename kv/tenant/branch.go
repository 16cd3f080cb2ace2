package tenant

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file begins the branches of a tenant's history (package branch). Each is stored together with the change that causes it.

func branchOf(record *internalpb.TenantRecord) branch.Branch {
	b := record.Branch
	return branch.Branch{ID: b.GetId(), At: b.GetAt(), BeganMs: b.GetBeganMs()}
}

// newBranch returns the branch after previous, which may be nil. While calls from before that one may be pending, its records
// do not count as survivors.
func newBranch(previous *internalpb.Branch, at uint64, nowMs int64) *internalpb.Branch {
	if previous != nil && nowMs <= previous.BeganMs+reqid.WindowMillis {
		at = min(at, max(previous.At, 1))
	}
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return &internalpb.Branch{Id: binary.BigEndian.Uint64(id[:]), At: at, BeganMs: nowMs}
}

// branchIfPromoted begins a branch if a copy becomes the primary with a new origin. A switch keeps the origin.
func (r *Registry) branchIfPromoted(record *internalpb.TenantRecord, from, to *internalpb.PairRecord) {
	promoted := Elsewhere(from.Role) && to.Role == primary && !bytes.Equal(from.Origin, to.Origin)
	// The peer can have begun a branch only after all nodes of this cluster knew the gate.
	if promoted && (record.Branch != nil || r.cfg.ClusterVersion.Open(version.Branches)) {
		record.Branch = newBranch(record.Branch, to.At+1, r.cfg.ClusterTime().UnixMilli()) // a superseded copy has later records of its own
		// Appends are compared by their milliseconds (proto.AppendIdentity), so the era begins with a whole one.
		beginEra(record, max(to.At+1, uint64(proto.MakeTimestamp(proto.Timestamp(to.Since).Physical(), 0)))-1)
	}
}

// branchAsSuccessor begins a branch for a tenant that takes over the clients of another. Its epochs differ from the other's already.
func (r *Registry) branchAsSuccessor(record *internalpb.TenantRecord) {
	if r.cfg.ClusterVersion.Open(version.Branches) {
		record.Branch = &internalpb.Branch{Id: record.Branch.GetId(), BeganMs: r.cfg.ClusterTime().UnixMilli()}
	}
}

// BranchAll begins a branch for each tenant of a recovered cluster. at lies above all stored versions. No node may run on kv, and
// the gate version.Branches must be open. A tenant that an earlier Hold has suspended stays held.
func BranchAll(ctx context.Context, kv SystemKV, at proto.Timestamp, nowMs int64) error {
	items, err := kv.Scan(ctx, idPrefix)
	if err != nil {
		return fmt.Errorf("list the tenants: %w", err)
	}
	for _, item := range items {
		record := new(internalpb.TenantRecord)
		if err := unmarshal(item, record); err != nil {
			return err
		}
		record.Branch = newBranch(record.Branch, uint64(at), nowMs)
		beginEra(record, uint64(at))
		held := heldKey(proto.TenantID(record.Id))
		mark, marked, _, err := kv.Get(ctx, held)
		w := writes{err: err}
		if w.put(item.Key, record); marked == item.Version {
			w.mutations = append(w.mutations, Mutation{Key: held, Value: mark})
		}
		if err := w.commit(ctx, kv); err != nil {
			return fmt.Errorf("give the streams of tenant %s new epochs: %w", record.Name, err)
		}
	}
	return nil
}
