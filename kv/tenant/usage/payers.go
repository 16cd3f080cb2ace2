package usage

import (
	"context"
	"errors"
	"maps"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// payersTimeout bounds the reads of tenants' records in one step, and readsMax those that run at a time.
	payersTimeout = time.Second
	readsMax      = 8
)

// payer is the customer under whom a tenant's usage is stored. A replacement exchanges the payers of two tenants.
type payer struct {
	name     string // empty: not known
	customer uint32 // 0: not known
	copy     string // see Usage.copy
}

// knownPayer is what a tenant's record has said.
type knownPayer struct {
	payer
	stale bool // the record has changed since
	used  bool // since the last call of forgetIdle
}

// payers caches the payers of tenants.
type payers struct {
	records  Records
	revision uint64
	byTenant map[proto.TenantID]*knownPayer
}

// of returns the payers of the calls that tenants have made since the last call of this method. If a record cannot be
// read in time, its tenant keeps the payer that it had, or is missing from the result. A deleted tenant keeps it too,
// or has one without a name.
func (p *payers) of(ctx context.Context, tenants []proto.TenantID) map[proto.TenantID]payer {
	if len(tenants) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, payersTimeout)
	defer cancel()
	p.markChanged(ctx)
	var reads errgroup.Group
	reads.SetLimit(readsMax)
	found := make([]payer, len(tenants))
	for i, t := range tenants {
		known := p.byTenant[t]
		if known == nil {
			known = &knownPayer{stale: true}
			p.byTenant[t] = known
		}
		if found[i], known.used = known.payer, true; !known.stale || ctx.Err() != nil {
			continue
		}
		reads.Go(func() error {
			record, err := p.records.ByID(ctx, t)
			if _, gone := errors.AsType[*tenant.NotFoundError](err); err != nil {
				known.stale = !gone
				return nil
			}
			known.payer, known.stale = payer{name: record.Name, customer: tenant.CustomerOf(record)}, false
			if record.Origin.GetKind() == copyClone && len(record.Successions) == 0 {
				known.copy = copyClone
			}
			// A replaced tenant has been suspended since before the swap, so its calls are those of its former payer.
			if found[i].name == "" || record.Phase != vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED {
				found[i] = known.payer
			}
			return nil
		})
	}
	_ = reads.Wait()
	result := make(map[proto.TenantID]payer, len(tenants))
	for i, t := range tenants {
		if found[i].name != "" || !p.byTenant[t].stale {
			result[t] = found[i]
		}
	}
	return result
}

// markChanged marks the payers whose records have changed. After an error, the next call finds the same changes.
func (p *payers) markChanged(ctx context.Context) {
	changes, err := p.records.ChangesSince(ctx, p.revision)
	if err != nil {
		return
	}
	p.revision = changes.Revision
	for _, t := range changes.Tenants {
		if known := p.byTenant[t]; known != nil {
			known.stale = true
		}
	}
	if changes.All {
		for _, known := range p.byTenant {
			known.stale = true
		}
	}
}

// forgetIdle drops the tenants that were not asked for since its last call.
func (p *payers) forgetIdle() {
	maps.DeleteFunc(p.byTenant, func(_ proto.TenantID, known *knownPayer) (idle bool) {
		idle, known.used = !known.used, false
		return idle
	})
}
