package retention

import (
	"bytes"
	"context"
	"errors"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	possible  = internalpb.OwnRetention_OWN_RETENTION_POSSIBLE
	searching = internalpb.OwnRetention_OWN_RETENTION_SEARCHING
	none      = internalpb.OwnRetention_OWN_RETENTION_NONE
)

// ledRange is what a leader remembers of a range between passes.
type ledRange struct {
	id proto.RangeID
	// The agendas are void after a split or merge, and when a standby was opened, whose rows came with old timestamps.
	epoch, openedAt uint64
	agendas         map[proto.TenantID]*agenda
	needsScan       bool  // the latest visit has left out a scan
	scannedMs       int64 // when it last had its turn to scan
}

// visit is the work on one range in a pass.
type visit struct {
	*pass
	*ledRange
	term    uint64
	state   *internalpb.RangeState
	tenants []policy // of those that may have streams in the range
}

// visit truncates what has expired in a range. If it finds no stream with its own retention, it records that.
func (p *pass) visit(ctx context.Context, r *ledRange, mayScan bool) error {
	v := &visit{pass: p, ledRange: r}
	r.needsScan = false
	if err := v.open(ctx); err != nil {
		return err
	}
	if v.state.OwnRetention == possible && v.mayFindNone() {
		if err := v.record(ctx, searching); err != nil {
			return err
		}
		if err := v.open(ctx); err != nil {
			return err
		}
	}
	complete := true
	for _, of := range v.tenants {
		if v.concerns(of) {
			err := v.enforce(ctx, of, mayScan)
			p.warn(ctx, err, "range", uint64(r.id), "tenant", uint32(of.tenant))
			complete = complete && err == nil
		}
	}
	if v.state.OwnRetention == searching && complete && !r.needsScan && v.mayFindNone() {
		return v.record(ctx, none)
	}
	return nil
}

// open reads the range's state and its tenants' policies, and drops the agendas that no longer apply.
func (v *visit) open(ctx context.Context) error {
	leader, err := v.cfg.Engine.Begin(ctx, v.id)
	if err != nil {
		return err
	}
	var tenants []proto.TenantID
	view := v.cfg.Engine.NewView()
	if v.state, err = v.cfg.Engine.StateIn(view, v.id); err == nil {
		tenants, err = tenantsWithStreams(view, v.state.Desc)
	}
	if err := errors.Join(err, view.Close()); err != nil {
		return err
	}
	if epoch := v.state.Desc.Epoch.Version; epoch != v.epoch || v.state.OpenedAt != v.openedAt {
		v.epoch, v.openedAt, v.agendas = epoch, v.state.OpenedAt, nil
	}
	v.term, v.tenants = leader.Term, nil
	valid := map[proto.TenantID]*agenda{}
	for _, t := range tenants {
		of, err := v.policyOf(ctx, t)
		if err != nil {
			return err
		}
		if a := v.agendas[t]; a != nil && a.policy == of && v.concerns(of) {
			valid[t] = a
		}
		v.tenants = append(v.tenants, of)
	}
	v.agendas = valid
	return nil
}

// concerns reports whether any of a tenant's records in the range may expire.
func (v *visit) concerns(of policy) bool {
	return of.enforced && (of.keepMs != 0 || v.state.OwnRetention != none || of.tenant == keys.InternalTenant)
}

// mayFindNone reports whether all tenants can be searched, and no stream is known to have its own retention.
func (v *visit) mayFindNone() bool {
	for _, of := range v.tenants {
		if a := v.agendas[of.tenant]; !of.enforced || a != nil && a.own && of.tenant != keys.InternalTenant {
			return false
		}
	}
	return v.cfg.Version.Open(version.Expiry)
}

// record proposes the next RangeState.OwnRetention. It fails in another term or epoch than that of v.state, so the result
// of one search cannot end another.
func (v *visit) record(ctx context.Context, next internalpb.OwnRetention) error {
	return v.cfg.Engine.Propose(ctx, v.id, &internalpb.Command{EpochVersion: v.epoch, EvalTerm: v.term,
		Kind: &internalpb.Command_OwnRetention{OwnRetention: next}})
}

// streamsOf returns the first key of a tenant's streams, which are its last keys.
func streamsOf(t proto.TenantID) []byte { return keys.Replicated(t, keys.SpaceStreams, nil) }

// tenantsWithStreams returns the tenants that may have streams in a range. Those without data cost nothing, and a range of
// one tenant is not read.
func tenantsWithStreams(r storage.Reader, d *internalpb.Descriptor) (tenants []proto.TenantID, err error) {
	first := keys.TenantOf(d.Start)
	if _, end := keys.TenantSpan(first); len(d.End) > 0 && bytes.Compare(d.End, end) <= 0 {
		if bytes.Compare(d.End, streamsOf(first)) > 0 {
			tenants = append(tenants, first)
		}
		return tenants, nil
	}
	lower, upper := keys.DataSpan(d.Start, d.End)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for from := d.Start; it.SeekGE(keys.Data(from)); {
		engineKey, _ := it.Item()
		key, _, err := keys.ParseData(engineKey)
		if err != nil {
			return nil, err
		}
		t := keys.TenantOf(key)
		if from = streamsOf(t); bytes.Compare(key, from) >= 0 {
			if tenants, from = append(tenants, t), streamsOf(t+1); t >= keys.MaxTenant {
				break
			}
		}
	}
	return tenants, nil
}
