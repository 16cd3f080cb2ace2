package tenant

import (
	"cmp"
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Suspend makes every node refuse the tenant's calls with *rpcerr.TenantStateError within 5 seconds, and stores
// its fence. The tenant keeps its data. Errors: *NotFoundError, *DeletingError. Suspend can be repeated.
func (r *Registry) Suspend(ctx context.Context, name string) (*internalpb.TenantRecord, error) {
	return r.changePhase(ctx, name, suspended)
}

// Resume makes a suspended tenant active again.
func (r *Registry) Resume(ctx context.Context, name string) (*internalpb.TenantRecord, error) {
	return r.changePhase(ctx, name, active)
}

// Delete deletes a tenant permanently. Its calls are refused as after Suspend, and its wrapped keys are removed from
// its record at once. An Eraser deletes the rest. Deleting a tenant that is being deleted changes nothing.
func (r *Registry) Delete(ctx context.Context, name string) (*internalpb.TenantRecord, error) {
	return r.changePhase(ctx, name, deleting)
}

// changePhase writes the tenant's new phase. It retries if another call has changed the record meanwhile, or if the
// outcome of its own write is unknown. A retry is safe: it reads the record first, and succeeds without a write if the
// phase is already set. If an attempt's outcome is unknown and no later attempt succeeds, changePhase returns that
// attempt's *rpcerr.AmbiguousError.
func (r *Registry) changePhase(
	ctx context.Context, name string, phase vipkvpb.TenantPhase,
) (*internalpb.TenantRecord, error) {
	var record *internalpb.TenantRecord
	err := retryChange(func() (err error) {
		record, err = r.tryChangePhase(ctx, name, phase)
		return err
	})
	return record, err
}

// tryChangePhase makes one attempt to write the tenant's new phase.
func (r *Registry) tryChangePhase(
	ctx context.Context, name string, phase vipkvpb.TenantPhase,
) (*internalpb.TenantRecord, error) {
	found, err := r.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	// Get does not return the version, so read the record again.
	id, record := proto.TenantID(found.Id), new(internalpb.TenantRecord)
	version, err := getRecord(ctx, r.cfg.KV, idKey(id), record)
	switch {
	case err != nil:
		return nil, err
	case version == 0:
		return nil, &NotFoundError{What: fmt.Sprintf("tenant %q", name)}
	case record.Phase == deleting && phase != deleting:
		return nil, &DeletingError{Name: name}
	case record.Phase == restoring && phase != deleting:
		return nil, errRestoring(name)
	}
	if err := r.commitPhase(ctx, record, Condition{idKey(id), version}, phaseChange{to: phase}); err != nil {
		return nil, fmt.Errorf("change the phase of tenant %s: %w", name, err)
	}
	return record, nil
}

// phaseChange is the argument of commitPhase.
type phaseChange struct {
	to      vipkvpb.TenantPhase
	forSwap bool       // the new value of TenantRecord.suspended_for_swap
	shred   bool       // the deletion is a shred
	also    []Mutation // are committed with the change
}

// commitPhase changes the phase in record and stores it, unless the stored record has changed. It writes nothing if
// the change has been made before. For the phase deleting, it removes the encryption keys from record, and adds a
// DeletionRecord so that an Eraser finds the tenant.
func (r *Registry) commitPhase(ctx context.Context, record *internalpb.TenantRecord, unchanged Condition, c phaseChange) error {
	changes := record.Phase != c.to || record.SuspendedForSwap != c.forSwap
	if record.Phase != c.to && c.to != deleting {
		if err := r.notePast(ctx, record); err != nil {
			return err
		}
	}
	neverServed := record.Phase == restoring
	record.Phase, record.SuspendedForSwap = c.to, c.forSwap
	mutations, err := r.fenceMutations(ctx, record)
	if err != nil || !changes && len(mutations) == 0 {
		return err
	}
	if c.to == deleting {
		holders, err1 := r.deletedKeysMutations(record, c.shred)
		deletion, err2 := putRecord(deletionKey(proto.TenantID(record.Id)), &internalpb.DeletionRecord{Name: record.Name, NeverServed: neverServed})
		if err := cmp.Or(err1, err2); err != nil {
			return err
		}
		record.Keys, mutations = nil, append(append(mutations, holders...), deletion)
	}
	changed, err := putRecord(unchanged.Key, record)
	if err != nil {
		return err
	}
	return r.cfg.KV.Commit(ctx, []Condition{unchanged}, append(append(mutations, changed), c.also...))
}

// Deletions returns the progress of each deletion, by tenant.
func (r *Registry) Deletions(
	ctx context.Context,
) (map[proto.TenantID]*internalpb.DeletionRecord, error) {
	list, err := listDeletions(ctx, r.cfg.KV)
	if err != nil {
		return nil, err
	}
	out := make(map[proto.TenantID]*internalpb.DeletionRecord, len(list))
	for _, d := range list {
		out[d.tenant] = d.record
	}
	return out, nil
}
