package sites

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Loss is what a promotion has lost of one tenant, as the former primary's cluster has it.
type Loss struct {
	Tenant string
	KeptIn string // the superseded tenant itself, or its clone
	After  uint64 // the writes after this timestamp are lost
	until  uint64 // later versions are repeated erasures, or a clone's own; 0: there are none
	cloned bool
}

// Losses returns the losses of a tenant, or of all if name is empty, the oldest first.
func Losses(ctx context.Context, admin *client.Admin, name string) (losses []Loss, _ error) {
	paired, err1 := admin.StandbyStatus(ctx, name)
	tenants, err2 := admin.ListTenants(ctx)
	for _, t := range paired.GetTenants() {
		if t.Role == vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED && t.LostAfter != 0 {
			losses = append(losses, Loss{Tenant: t.Name, KeptIn: t.Name, After: t.LostAfter, until: t.LostUntil})
		}
	}
	for _, t := range tenants {
		o := t.Origin
		readable := t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE || t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
		if readable && o.GetLostAfter() != 0 && (name == "" || name == o.Tenant || name == t.Name) &&
			!slices.ContainsFunc(losses, func(l Loss) bool { return !l.cloned && l.Tenant == o.Tenant && l.After == o.LostAfter }) {
			losses = append(losses, Loss{o.Tenant, t.Name, o.LostAfter, cmp.Or(o.LostUntil, o.At), true})
		}
	}
	slices.SortStableFunc(losses, func(a, b Loss) int { return cmp.Compare(a.After, b.After) })
	return losses, cmp.Or(err1, err2)
}

// Each visits the lost writes, except those of read cursors and private states. If whole is false, the history of that time is gone, and it has
// visited only what still exists: no deletions, no overwritten versions, and of a clone no keys that expire.
func (l Loss) Each(ctx context.Context, admin *client.Admin, visit func(*vipkvpb.Change) error) (whole bool, err error) {
	var from uint64
	if !l.cloned { // any range may lack the history, so nothing is visited before all have answered
		err := restore.EachChange(ctx, admin, l.KeptIn, l.After, func(*vipkvpb.Change) error { return nil })
		if _, gone := errors.AsType[*rpcerr.BelowSafePointError](err); err == nil {
			from, whole = l.After, true
		} else if !gone {
			return false, err
		}
	}
	return whole, restore.EachChange(ctx, admin, l.KeptIn, from, func(c *vipkvpb.Change) error {
		pastless := c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_CURSOR || c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_STATE
		if pastless || whole && !l.covers(c.Version) || !whole && !l.fromState(c) {
			return nil
		}
		return visit(c)
	})
}

func (l Loss) covers(at uint64) bool { return at > l.After && (l.until == 0 || at <= l.until) }

// fromState reports whether a row of the present state comes from a lost write, and gives it the kind and time of that write.
func (l Loss) fromState(c *vipkvpb.Change) bool {
	switch rec := c.Record; {
	case rec == nil && c.Member == nil && c.Annotation == nil && c.Kind != vipkvpb.ChangeKind_CHANGE_KIND_PUT:
		return false // the state of a head has no time
	case l.covers(rec.GetAppendedVersion()):
		c.Version = rec.AppendedVersion
	case rec.GetState() == vipkvpb.RecordState_RECORD_REPLACED:
		c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_REPLACE
	case rec.GetState() == vipkvpb.RecordState_RECORD_REDACTED:
		c.Kind = vipkvpb.ChangeKind_CHANGE_KIND_REDACT
	}
	return l.covers(c.Version)
}
