package txn

import (
	"context"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Fences says which tenants are fenced. The executor refuses the writes and prewrites of their clients.
//
// To fence a tenant, a node stores that fact, and then sends each of the tenant's ranges a CloseTimestampRequest with
// Fence set. Once all have answered, no write of the tenant that takes effect has a timestamp above a fresh one (I14):
//
//   - The leader that answers calls Learn, and then confirms its term and epoch. It checks each write after the write
//     has got its timestamp.
//   - Writes of earlier terms and epochs have been applied by then, or never will be.
//   - Later terms and epochs, also those of new ranges, begin after the fact was stored. Their leaders call Learn before
//     their first write.
//   - A SetMembers that has waited for a lease commits at a timestamp that no leader has checked. So the leader answers only
//     when those of its range have ended.
//
// So the fence needs no clock, and no answer from a node that is paused or cut off. Other transactions may still be settled
// afterwards, but each commits at the timestamp of one of its prewrites, and a read waits for it.
type Fences interface {
	// Learn returns nil once Fenced reflects all that was stored before the call. Its errors are retryable.
	Learn(ctx context.Context) error
	// Fenced does not block.
	Fenced(proto.TenantID) bool
	// PrimarySince returns when the tenant last became the primary here, or 0. That lies above all timestamps in the rows
	// that came from the other cluster. It is as current as Config.Pairing, and does not block.
	PrimarySince(proto.TenantID) proto.Timestamp
}

// reignsMax bounds learnedReigns. When it is full, it is emptied, and each range calls Fences.Learn once more.
const reignsMax = 1 << 18

// reign is the time in which a range has one term and one epoch.
type reign struct{ term, epoch uint64 }

// learnedReigns has, for each range, the last reign in which this store has called Fences.Learn as its leader.
type learnedReigns struct {
	mu      sync.RWMutex
	byRange map[proto.RangeID]reign
}

func (l *learnedReigns) has(id proto.RangeID, r reign) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.byRange[id] == r
}

func (l *learnedReigns) add(id proto.RangeID, r reign) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byRange == nil || len(l.byRange) >= reignsMax {
		l.byRange = map[proto.RangeID]reign{}
	}
	l.byRange[id] = r
}

// fenceApplies reports whether the command is a write or prewrite of a tenant's client.
func (c *command) fenceApplies() bool {
	_, prewrite := c.Message.(*internalpb.PrewriteRequest)
	return (c.Written != nil || prewrite) && c.PurgeAt == 0 && c.e.cfg.Fences != nil &&
		c.Tenant != proto.SystemTenant && c.Tenant != keys.InternalTenant
}

// learnFences calls Fences.Learn if the command needs that, and then checks the fence. c.state must be that of the
// command's epoch.
func (c *command) learnFences(ctx context.Context) error {
	fences := c.e.cfg.Fences
	if r, ok := c.Message.(*internalpb.CloseTimestampRequest); ok && r.Fence && fences != nil {
		return fences.Learn(ctx)
	}
	if !c.fenceApplies() {
		return nil
	}
	// Nothing tells a leader that a tenant was resumed, so it asks before each refusal.
	if now := (reign{c.state.Term, c.Epoch}); !c.e.reigns.has(c.Range, now) || fences.Fenced(c.Tenant) {
		if err := fences.Learn(ctx); err != nil {
			return err
		}
		c.e.reigns.add(c.Range, now)
	}
	return c.checkFence()
}

// checkFence refuses a write of a fenced tenant's client.
func (c *command) checkFence() error {
	if !c.fenceApplies() || !c.e.cfg.Fences.Fenced(c.Tenant) || c.erasesInCopy() {
		return nil
	}
	return &rpcerr.TenantStateError{TenantState: &vipkvpb.TenantState{Phase: vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED}}
}
