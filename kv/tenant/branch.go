package tenant

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file begins the branches of a tenant's history (package branch).

// branchedKey holds the id of the cluster for which BranchAll has finished.
const branchedKey = "tenant/branched"

func branchOf(record *internalpb.TenantRecord) branch.Branch {
	b := record.Branch
	return branch.Branch{ID: b.GetId(), At: b.GetAt(), BeganMs: b.GetBeganMs(), Generation: b.GetGeneration(), Promoted: b.GetPromoted()}
}

// newBranch returns the branch after previous, which may be nil. A call may be pending across both, so only the records that
// have survived both count as survivors.
func (r *Registry) newBranch(previous *internalpb.Branch, id []byte, at uint64) *internalpb.Branch {
	if previous != nil {
		at = min(at, max(previous.At, 1))
	}
	return &internalpb.Branch{Id: binary.BigEndian.Uint64(id), At: at, BeganMs: r.cfg.ClusterTime().UnixMilli(), Generation: previous.GetGeneration()}
}

// branchIfPromoted begins a branch if a copy becomes the primary with a new origin. A switch keeps the origin.
func (r *Registry) branchIfPromoted(record *internalpb.TenantRecord, from, to *internalpb.PairRecord) {
	promoted := Elsewhere(from.Role) && to.Role == primary && !bytes.Equal(from.Origin, to.Origin)
	// The peer can have begun a branch only after all nodes of this cluster knew the gate.
	if promoted && (record.Branch != nil || r.cfg.ClusterVersion.Open(version.Branches)) {
		var id [8]byte
		_, _ = rand.Read(id[:]) // never fails
		// The histories part at to.At, because a superseded copy has later records of its own.
		record.Branch = r.newBranch(record.Branch, id[:], to.At+1)
		record.Branch.Generation, record.Branch.Promoted = to.Generation, true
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

// BranchAll begins a branch for each tenant that a restored or recovered cluster serves, once. at lies above all inherited
// versions. The gate version.Branches must be open. Several nodes may call it at a time, and it continues after a failure.
func (r *Registry) BranchAll(ctx context.Context, cluster [16]byte, at proto.Timestamp) error {
	done, stored, _, err := r.cfg.KV.Get(ctx, branchedKey)
	if err != nil || bytes.Equal(done, cluster[:]) {
		return err
	}
	unfinished := []Condition{{branchedKey, stored}}
	records, err1 := r.cfg.KV.Scan(ctx, idPrefix)
	marks, err2 := r.cfg.KV.Scan(ctx, heldPrefix)
	started, err3 := r.Starts(ctx)
	if err := cmp.Or(err1, err2, err3); err != nil {
		return fmt.Errorf("list the tenants: %w", err)
	}
	held := map[string]Item{}
	for _, mark := range marks {
		held[mark.Key] = mark
	}
	perCommit := pairsPerCommit
	for _, item := range records { // a Commit of the system range must fit one log entry
		perCommit = min(perCommit, 1+(1<<20)/(1+len(item.Value)+len(started)*startBytes))
	}
	for chunk := range slices.Chunk(records, perCommit) {
		w := writes{conditions: slices.Clone(unfinished)}
		for _, item := range chunk {
			record := new(internalpb.TenantRecord)
			if err := unmarshal(item, record); err != nil {
				return err
			}
			next := r.newBranch(record.Branch, cluster[:], uint64(at))
			if record.Branch.GetId() == next.Id || Elsewhere(record.PairRole) {
				continue
			}
			record.Branch = next
			addStarts(record, started, 0)
			beginEra(record, uint64(at))
			w.require(item.Key, item.Version)
			w.put(item.Key, record)
			if mark := held[heldKey(proto.TenantID(record.Id))]; mark.Version == item.Version { // it stays held (see Hold)
				w.require(mark.Key, mark.Version)
				w.mutations = append(w.mutations, Mutation{Key: mark.Key, Value: mark.Value})
			}
		}
		if len(w.mutations) == 0 {
			continue
		}
		if err := w.commit(ctx, r.unguarded); err != nil {
			return fmt.Errorf("give the tenants' streams new epochs: %w", err)
		}
	}
	return r.unguarded.Commit(ctx, unfinished, []Mutation{{Key: branchedKey, Value: cluster[:]}})
}

// awaitBranches waits until branched is closed, unless it is nil.
func awaitBranches(ctx context.Context, branched <-chan struct{}) error {
	if branched == nil {
		return nil
	}
	select {
	case <-branched:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the new epochs of a restored cluster: %w", ctx.Err())
	}
}
