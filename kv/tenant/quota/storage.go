package quota

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// readsPerRound bounds the records of tenants that the Driver reads in one round.
const readsPerRound = 500

// storage compares the stored bytes of tenants with their quotas. It is guarded by Driver.mu. To stay small with many
// tenants, it reads the quota only of a tenant that is large enough for a warning under the smallest storage quota.
type storage struct {
	ledger    *ledger
	revision  uint64                      // of the records in terms; see Records.ChangesSince
	terms     map[proto.TenantID]*terms   // of the large tenants
	unread    map[proto.TenantID]struct{} // tenants that may be large, and whose terms are missing or stale
	near      map[proto.TenantID]struct{} // tenants with a warning
	holdNames map[proto.TenantID]string   // of the tenants in the warnings about holds
	// settled is true if readQuotas has worked off unread while the ledger was complete.
	settled bool
	// fullRevision rises with each change of what full returns.
	fullRevision uint64
	// sizeBefore has the earlier total of each tenant that was resized. It is nil until the ledger was complete once.
	sizeBefore map[proto.TenantID]uint64
}

func newStorage() *storage {
	s := &storage{fullRevision: 1, terms: map[proto.TenantID]*terms{},
		unread: map[proto.TenantID]struct{}{}, near: map[proto.TenantID]struct{}{}}
	s.ledger = newLedger(s.resized)
	return s
}

func (s *storage) resized(t proto.TenantID, before uint64) {
	if _, noted := s.sizeBefore[t]; s.sizeBefore != nil && !noted {
		s.sizeBefore[t] = before
	}
	known := s.terms[t]
	if known == nil {
		s.unread[t] = struct{}{}
		return
	}
	if limit := known.quota.GetStorageBytes(); limit > 0 && max(before, s.ledger.totals[t]) >= limit {
		s.fullRevision++
	}
	s.judge(t)
}

// judge decides whether a tenant has a warning.
func (s *storage) judge(t proto.TenantID) {
	delete(s.near, t)
	if known := s.terms[t]; known != nil && isNear(float64(s.ledger.totals[t]), known.quota.GetStorageBytes()) {
		s.near[t] = struct{}{}
	}
}

// setTerms enters the terms of a tenant, or forgets them if known is nil.
func (s *storage) setTerms(t proto.TenantID, known *terms) {
	if known != nil || s.terms[t] != nil {
		s.fullRevision++
	}
	if s.terms[t] = known; known == nil {
		delete(s.terms, t)
	}
	delete(s.unread, t)
	s.judge(t)
}

func (s *storage) full() *internalpb.FullTenants {
	full := &internalpb.FullTenants{Stored: map[uint32]uint64{}}
	for t := range s.near {
		if s.ledger.needed(t) >= s.terms[t].quota.GetStorageBytes() {
			full.Stored[uint32(t)] = s.ledger.totals[t]
		}
	}
	if s.settled && s.ledger.complete() {
		full.Revision = s.fullRevision
	}
	return full
}

func (s *storage) takeResized() (resized []proto.TenantID) {
	if !s.ledger.complete() {
		return nil
	}
	for t, before := range s.sizeBefore {
		if s.ledger.totals[t] != before {
			resized = append(resized, t)
		}
	}
	s.sizeBefore = map[proto.TenantID]uint64{}
	return resized
}

// readQuotas reads the records of the large tenants that are new or have changed.
func (d *Driver) readQuotas(ctx context.Context, s *storage) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	changes, err := d.cfg.Records.ChangesSince(ctx, s.revision) // only Run uses s.revision
	if err != nil {
		return err
	}
	d.mu.Lock()
	s.revision = changes.Revision
	if changes.All {
		for t := range s.ledger.totals {
			s.unread[t] = struct{}{}
		}
		for t := range s.terms {
			s.unread[t] = struct{}{}
		}
	}
	for _, t := range changes.Tenants {
		s.unread[t] = struct{}{}
	}
	idle := len(s.unread) == 0 && s.settled
	d.mu.Unlock()
	if idle {
		return nil
	}
	quotas, err := d.cfg.Records.Quotas(ctx)
	if err != nil {
		return err
	}
	large, settles := d.largeUnread(s, quotas.StorageMin)
	for _, t := range large {
		known, err := loadTerms(ctx, d.cfg.Records, t)
		if err != nil {
			return err
		}
		d.mu.Lock()
		s.setTerms(t, known)
		d.mu.Unlock()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s.settled = s.settled || settles
	return nil
}

// largeUnread drops the small tenants from s.unread, and returns the large ones for one round. settles is true if these
// are all that the cluster has.
func (d *Driver) largeUnread(s *storage, storageMin uint64) (large []proto.TenantID, settles bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for t := range s.unread {
		if !isNear(float64(s.ledger.totals[t]), storageMin) {
			s.setTerms(t, nil)
		} else if len(large) < readsPerRound {
			large = append(large, t)
		}
	}
	return large, len(large) == len(s.unread) && s.ledger.complete()
}
