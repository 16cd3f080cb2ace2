package pair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

type candidate = internalpb.Candidates_Candidate

// AddStandby implements vipkvpb.StandbyServer.
func (s *Service) AddStandby(ctx context.Context, req *vipkvpb.AddStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return onRunner(ctx, s, vipkvpb.Standby_AddStandby_FullMethodName, req, (*runner).add)
}

func (r *runner) add(ctx context.Context, req *vipkvpb.AddStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	if _, err := r.choose(ctx, req.Tenants); err != nil {
		return nil, err
	}
	if len(req.Require) > 0 && !req.OverridePlacement {
		return nil, rpcerr.Invalid("require", "needs override_placement")
	}
	if err := r.checkMaxLag(ctx, req.GetMaxLagMs()); err != nil {
		return nil, err
	}
	if _, err := r.meetPeer(ctx); err != nil {
		return nil, err
	}
	err := r.pairing.do(ctx, func() error {
		next, err1 := r.cfg.Registry.NextID(ctx)
		tenants, err2 := r.tenantsToAdd(ctx, req.Tenants)
		if err := cmp.Or(err1, err2, r.sweep(ctx)); err != nil {
			return err
		}
		if err := r.addTenants(ctx, tenants, req); err != nil {
			return err
		}
		if err := r.setMaxLag(ctx, req); err != nil || !req.Tenants.All {
			return err
		}
		return r.changePeer(ctx, func(peer *internalpb.PeerRecord) {
			if req.MaxLagMs == nil && peer.Add != nil {
				req.MaxLagMs = peer.Add.MaxLagMs
			}
			peer.Add, peer.AddAfter = req, uint32(next-1)
		})
	})
	if err != nil {
		return nil, err
	}
	return r.status(ctx, req.Tenants.Name)
}

func (r *runner) tenantsToAdd(ctx context.Context, c *vipkvpb.TenantChoice) ([]*internalpb.TenantRecord, error) {
	if c.All {
		return r.cfg.Registry.List(ctx)
	}
	t, err := r.cfg.Registry.Get(ctx, c.Name)
	if err == nil {
		err = tenant.CheckServedHere(t)
	}
	if err == nil && !tenant.Pairable(t) {
		err = refuse("tenant %q is being restored, replaced or deleted; add it when that has ended", t.Name)
	}
	return []*internalpb.TenantRecord{t}, err
}

// addTenants makes primaries of those tenants that are unpaired, if the peer can hold all of them.
func (r *runner) addTenants(ctx context.Context, tenants []*internalpb.TenantRecord, how *vipkvpb.AddStandbyRequest) error {
	peer, err := r.requirePeer(ctx)
	if err := cmp.Or(err, r.cfg.Fences.Learn(ctx)); err != nil {
		return err
	}
	var before []*record
	var candidates internalpb.Candidates
	after := map[uint32]*record{}
	for _, t := range tenants {
		old := cmp.Or(r.cfg.Fences.Pair(proto.TenantID(t.Id)), &record{Tenant: t.Id})
		if isPaired(old) || !tenant.Pairable(t) {
			continue
		}
		p := &record{Tenant: t.Id, Name: t.Name, Domain: t.Keys.DomainId, ClusterId: r.cluster, PeerId: peer.Peer.ClusterId,
			Generation: max(old.Generation, t.Generation, 1), Origin: r.cfg.Self.Cluster[:], Require: how.Require, Overridden: how.OverridePlacement}
		if beginJournal(p); old.ClusterId == r.cluster {
			p.Origin, p.Since = old.Origin, old.Since
		}
		if p.MaxLagMs = how.GetMaxLagMs(); how.MaxLagMs == nil {
			p.MaxLagMs = peer.Add.GetMaxLagMs()
		}
		if !p.Overridden {
			placement, err := r.placementOf(ctx, t.Id)
			if err != nil {
				return err
			}
			p.Require = placement.GetPolicy().GetRequire()
		}
		before, after[t.Id] = append(before, old), p
		candidates.Tenants = append(candidates.Tenants, &candidate{Pair: p, Keys: t.Keys})
	}
	if len(before) == 0 {
		return nil
	}
	if err := r.checkAuthority(ctx, peer); err != nil {
		return err
	}
	if _, err := r.peer.Check(ctx, &candidates); err != nil {
		return ofPeer(peer, err)
	}
	err1 := r.cfg.Registry.ChangePairs(ctx, before, func(p *record) {
		next := after[p.Tenant]
		p.Reset()
		gproto.Merge(p, next)
	})
	added, err2 := r.pairs(ctx, among(before, isPaired))
	r.announce(event.Info, added, "the first copy to "+peer.Peer.Name+" begins")
	if err := cmp.Or(err1, err2, r.expectCopies(ctx, added)); err != nil || len(added) == len(before) {
		return err
	}
	return refuse("a tenant has changed meanwhile; repeat the command")
}

// addNew adds the tenants that were created since `add --all`, except restores, clones and imports.
func (r *runner) addNew(ctx context.Context) error {
	return r.pairing.do(ctx, func() error {
		peer, _, err := r.readPeer(ctx)
		if err != nil || peer.GetAdd() == nil || !r.seen.Load().connected() {
			return err
		}
		tenants, err := r.cfg.Registry.ListAfter(ctx, proto.TenantID(peer.AddAfter), 0)
		if err != nil || len(tenants) == 0 {
			return err
		}
		last := tenants[len(tenants)-1].Id
		tenants = slices.DeleteFunc(tenants, func(t *internalpb.TenantRecord) bool { return t.Generation != 0 || t.Origin != nil })
		if err = r.addTenants(ctx, tenants, peer.Add); err == nil {
			return r.changePeer(ctx, func(peer *internalpb.PeerRecord) { peer.AddAfter = last })
		}
		for i := 0; len(tenants) > 1 && i < len(tenants) && r.seen.Load().connected(); i++ {
			_ = r.addTenants(ctx, tenants[i:i+1], peer.Add) // one that is refused must not hold up the others; err names it
		}
		return err
	})
}

// recheckLabels stores the labels of policies that were set while their tenants were being added. If there are any, it fails, so
// that the peer learns them before it gets the records, without which it begins no first copy.
func (s *Service) recheckLabels(ctx context.Context, pairs []*record) error {
	pairs = filter(pairs, func(p *record) bool { return journals(p) && !p.Whole && !p.Overridden })
	return forEach(pairs, func(_ int, p *record) error {
		placement, err := s.placementOf(ctx, p.Tenant)
		labels := placement.GetPolicy().GetRequire()
		if err != nil || len(labels) == 0 || maps.Equal(labels, p.Require) {
			return err
		}
		err = s.cfg.Registry.ChangePairs(ctx, []*record{p}, func(p *record) { p.Require = labels })
		return cmp.Or(err, refuse("the placement policy of tenant %q has just changed", p.Name))
	})
}

// inheritAdding lets a cluster that has taken over all tenants add its new ones, if the peer has done so.
func (r *runner) inheritAdding(ctx context.Context, c *vipkvpb.TenantChoice) error {
	next, err := r.cfg.Registry.NextID(ctx)
	if err != nil || !c.All {
		return err
	}
	return r.changePeer(ctx, func(peer *internalpb.PeerRecord) {
		if peer.PeerAdds && peer.Add == nil {
			peer.Add, peer.AddAfter = &vipkvpb.AddStandbyRequest{Tenants: c}, uint32(next-1)
			if ms := peer.Report.GetMaxLagMs(); ms != 0 {
				peer.Add.MaxLagMs = &ms
			}
		}
	})
}

// checkCandidates fails unless this cluster has the names free, the keys, and the nodes for some standbys.
func (s *Service) checkCandidates(ctx context.Context, candidates []*candidate) error {
	view, err := s.view(ctx)
	if err := cmp.Or(err, s.cfg.Fences.Learn(ctx)); err != nil {
		return err
	}
	return forEach(candidates, func(_ int, c *candidate) error {
		name := c.Pair.GetName()
		t, err := s.cfg.Registry.Get(ctx, name)
		if _, free := errors.AsType[*tenant.NotFoundError](err); err != nil && !free {
			return err
		}
		if t != nil && s.cfg.Fences.Pair(proto.TenantID(t.Id)).GetJournal() != c.Pair.Journal {
			return errNameTaken(name)
		}
		if err := checkLabels(view.Stores, c.Pair); err != nil {
			return err
		}
		return s.checkKeys(ctx, name, c.Keys)
	})
}

// checkLabels fails unless enough nodes have the labels that a standby requires.
func checkLabels(nodes []*internalpb.StoreStatus, p *record) error {
	const replicas = 3
	var labels []string
	needed := min(replicas, len(nodes))
	for _, key := range slices.Sorted(maps.Keys(p.Require)) {
		labels = append(labels, fmt.Sprintf("%s=%s", key, p.Require[key]))
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *internalpb.StoreStatus) bool { return n.Node.GetLocality()[key] != p.Require[key] })
	}
	if len(nodes) >= needed {
		return nil
	}
	return refuse("tenant %q must lie on nodes with %s, and this cluster has %d of the %d that are needed; add such nodes, or "+
		"choose other labels for the copy with `vipkv standby add --require`", p.Name, strings.Join(labels, ","), len(nodes), needed)
}

// checkKeys fails unless this cluster can unwrap a tenant's keys.
func (s *Service) checkKeys(ctx context.Context, name string, keys *internalpb.TenantKeys) error {
	if len(keys.GetKeks()) == 0 {
		return refuse("tenant %q has no keys", name)
	}
	d, err := encryption.Unlock(ctx, s.cfg.Keys, keys, encryption.Options{Codec: s.cfg.Codec})
	if err == nil {
		if d.Close(); encryption.ServiceOf(keys) != encryption.KeyfileService { // each node has its own configuration of these
			err = s.cfg.TryKeys(ctx, keys)
		}
	}
	if err != nil {
		return refuse("the keys of tenant %q cannot be unwrapped (%v); both clusters need the same keyfile and key services", name, err)
	}
	return nil
}
