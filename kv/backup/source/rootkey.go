package source

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A destination has a tenant's data keys as they were wrapped during its runs. After a change of the root key, a job's newest
// backup therefore needs the old key until a run has stored them again. That run cannot store a data key that a rotation has
// retired, so a chain with such a key needs the old root key until a full backup has replaced it.

// needsOldRootKey reports whether a job's newest backup may need a root key from before the change that ended at a timestamp.
func (s *Service) needsOldRootKey(ctx context.Context, h *internalpb.HoldRecord, changed uint64) (bool, error) {
	switch newest := max(h.LastRun, h.Restorable); {
	case changed == 0 || newest == 0 || h.Empty:
		return false, nil
	case h.RootKeyChanged == changed:
		return len(h.OldKeyTenants) > 0, nil
	case newest < changed || !namesAllLagging(h):
		return true, nil
	}
	lagging, err := s.laggingTenants(ctx, h)
	return len(lagging) > 0, err
}

// noteRootKey records, after a stored run, which tenants may still need an old root key. A tenant that has once caught up never
// needs it again, so its later failures and full backups do not count.
func (s *Service) noteRootKey(ctx context.Context, h *internalpb.HoldRecord) error {
	if !s.cfg.ClusterVersion.Open(version.Corrections) || !namesAllLagging(h) {
		return nil
	}
	changed, err := s.cfg.Registry.RootKeyChanged(ctx)
	if err != nil || changed == 0 || h.LastRun < changed || h.RootKeyChanged == changed && len(h.OldKeyTenants) == 0 {
		return err
	}
	lagging, err := s.laggingTenants(ctx, h)
	if h.RootKeyChanged == changed {
		lagging = slices.DeleteFunc(lagging, func(id uint32) bool { return !slices.Contains(h.OldKeyTenants, id) })
	}
	h.RootKeyChanged, h.OldKeyTenants = changed, lagging
	return err
}

// namesAllLagging reports whether the record's lists of failures and unfinished full backups are complete.
func namesAllLagging(h *internalpb.HoldRecord) bool {
	return len(h.Failed) < tenantsMax && int(h.UnfinishedCount) <= len(h.Unfinished)
}

// laggingTenants returns the tenants whose newest backup may not open with the keys that the job's last run has stored. It leaves
// out the deleted ones, which no run will store again.
func (s *Service) laggingTenants(ctx context.Context, h *internalpb.HoldRecord) (ids []uint32, err error) {
	continued := map[uint32]bool{} // by tenant: whether the run has continued a chain that can be restored
	for _, u := range h.Unfinished {
		continued[u.Id] = !u.Awaited
	}
	for _, f := range h.Failed {
		if f.Id != 0 {
			continued[f.Id] = false
		}
	}
	for _, id := range slices.Sorted(maps.Keys(continued)) {
		t, err := s.cfg.Registry.ByID(ctx, proto.TenantID(id))
		if _, gone := errors.AsType[*tenant.NotFoundError](err); gone {
			continue
		} else if err != nil {
			return nil, err
		}
		rotated := !slices.ContainsFunc(t.Keys.GetDeks(), func(dek *internalpb.WrappedDek) bool { return dek.Id == 1 })
		if CheckPhase(t) == nil && (rotated || !continued[id]) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// JobsNeedingOldRootKey returns the names of the jobs whose newest backups may not open with the active root key alone.
func (s *Service) JobsNeedingOldRootKey(ctx context.Context) (names []string, err error) {
	list, err := s.listJobs(ctx)
	for _, job := range list.GetJobs() {
		if job.NeedsOldRootKey {
			names = append(names, job.Name)
		}
	}
	return names, err
}
