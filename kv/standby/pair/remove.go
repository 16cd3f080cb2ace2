package pair

import (
	"cmp"
	"context"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// isCopy reports whether a tenant is one that rejoin and remove may delete.
func isCopy(p *record) bool { return tenant.Elsewhere(p.Role) && !isMoving(p) }

func isSettledPrimary(p *record) bool { return p.GetRole() == primary && !isMoving(p) }

// RejoinStandby implements vipkvpb.StandbyServer.
func (s *Service) RejoinStandby(ctx context.Context, req *vipkvpb.RejoinStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return onRunner(ctx, s, vipkvpb.Standby_RejoinStandby_FullMethodName, req, (*runner).rejoin)
}

func (r *runner) rejoin(ctx context.Context, req *vipkvpb.RejoinStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	peer, err := r.meetPeer(ctx)
	if err := cmp.Or(err, r.sweep(ctx)); err != nil {
		return nil, err
	}
	pairs, err := r.choosePaired(ctx, req.Tenants)
	if err != nil {
		return nil, err
	}
	if !req.Tenants.All && claims(pairs[0]) {
		return nil, refuse("%s is the primary of tenant %q; run the command with --on %s", peer.Name, pairs[0].Name, peer.Peer.Name)
	}
	pairs = filter(pairs, func(p *record) bool { return isCopy(p) && !follows(p) && p.Step != placing })
	if !req.Discard {
		// An earlier rejoin has settled the lost writes of a kept former primary. But a rollback may have followed it.
		if err := r.checkCloned(ctx, filter(pairs, func(p *record) bool { return !p.Kept || p.Role != superseded }), "--discard"); err != nil {
			return nil, err
		}
	}
	release := &internalpb.ReleaseRequest{Again: true}
	for _, p := range pairs {
		if p = gproto.CloneOf(p); p.Overridden { // the new copy lies where the old one does
			placement, err := r.placementOf(ctx, p.Tenant)
			if err != nil {
				return nil, err
			}
			p.Require = placement.GetPolicy().GetRequire()
		}
		release.Pairs = append(release.Pairs, p)
	}
	if err := r.renewCopies(ctx, peer, release, req); err != nil {
		return nil, err
	}
	r.runTask(ctx, taskExchange, r.exchange)
	return r.status(ctx, req.Tenants.Name)
}

// checkCloned fails unless the writes of each superseded tenant are kept in a clone, and no standby is ahead of its primary.
// flag is what skips the check.
func (r *runner) checkCloned(ctx context.Context, pairs []*record, flag string) error {
	ahead, err := r.aheadOfPrimaries(ctx, pairs)
	if err != nil {
		return err
	}
	if len(ahead) > 0 {
		return refuse("tenant %q may have writes that its primary has lost in a rollback; keep them with `vipkv standby promote`, or give %s",
			ahead[0].Name, flag)
	}
	pairs = filter(pairs, func(p *record) bool { return p.Role == superseded })
	if len(pairs) == 0 {
		return nil
	}
	tenants, err := r.cfg.Registry.List(ctx)
	if err != nil {
		return err
	}
	clonedAt := map[uint32]uint64{}
	for _, t := range tenants {
		if o := t.Origin; tenant.Pairable(t) && o.GetClusterId() == r.cluster {
			clonedAt[o.TenantId] = max(clonedAt[o.TenantId], o.At)
		}
	}
	for _, p := range pairs {
		if p.Unswept || clonedAt[p.Tenant] < p.Since {
			return refuse("tenant %q may have writes after %s that the peer lacks; keep them with `vipkv tenant clone`, or give %s",
				p.Name, timeOf(p.At), flag)
		}
	}
	return nil
}

// releaseCopies deletes copies once the peer has confirmed that it serves them (I6). No exchange comes in between, because it
// would report them as stale.
func (r *runner) releaseCopies(ctx context.Context, peer *internalpb.PeerRecord, req *internalpb.ReleaseRequest) error {
	return r.exchanging.do(ctx, func() error {
		if _, err := r.peer.Release(ctx, req); err != nil {
			return ofPeer(peer, err)
		}
		return r.deleteCopies(ctx, req.Pairs)
	})
}

func (r *runner) deleteCopies(ctx context.Context, pairs []*record) error {
	err := r.change(ctx, among(pairs, isCopy), tenant.RemoveCopy)
	if err == nil {
		r.announce(event.Warning, pairs, "this cluster's copy is being deleted")
	}
	return err
}

// release serves Link.Release.
func (r *runner) release(ctx context.Context, req *internalpb.ReleaseRequest) (*internalpb.Empty, error) {
	theirs := byDomain(req.Pairs)
	served := func() ([]*record, error) {
		pairs, err := r.pairs(ctx, func(p *record) bool { return theirs[p.Domain] != nil && claims(p) && !isMoving(p) })
		own := byDomain(pairs)
		for domain, q := range theirs {
			if p := own[domain]; p == nil || p.Generation < q.Generation {
				return nil, cmp.Or(err, refuse("it does not serve tenant %q, so the other copy may be the last one; "+
					"promote that, or delete it with `vipkv standby remove %[1]s --force`", q.Name))
			} else if req.Again && !isPaired(p) {
				return nil, refuse("it has ended the pairing of tenant %q; run `vipkv standby remove` for the old copy, and add it again", q.Name)
			}
		}
		return pairs, err
	}
	pairs, err := served()
	if err != nil {
		return nil, err
	}
	if err := r.takeLostErasures(ctx, pairs, theirs); err != nil {
		return nil, err
	}
	if req.Again {
		err = r.beginAgain(ctx, pairs, theirs)
	} else if err = r.checkNoLost(ctx, pairs); err == nil {
		err = r.unpairPrimaries(ctx, pairs, req.All)
	}
	if err == nil {
		r.audit("Release", pairs)
		_, err = served() // a switch may have come first
	}
	return &internalpb.Empty{}, err
}

// beginAgain gives primaries a new journal, unless they have begun one since the peer's copies.
func (r *runner) beginAgain(ctx context.Context, pairs []*record, theirs map[uint64]*record) error {
	old := func(p *record) bool { return journals(p) && p.Journal == theirs[p.Domain].Journal }
	if err := cmp.Or(r.change(ctx, among(pairs, old), endJournal("a new copy was requested")), r.sweep(ctx)); err != nil {
		return err
	}
	ended := func(p *record) bool { return isSettledPrimary(p) && !journals(p) }
	err := r.change(ctx, among(pairs, ended), func(p *record) {
		beginJournal(p)
		if p.PeerId, p.Unswept = theirs[p.Domain].ClusterId, false; p.Overridden {
			p.Require = theirs[p.Domain].Require
		}
	})
	return cmp.Or(err, r.expectCopies(ctx, pairs))
}

func (r *runner) unpairPrimaries(ctx context.Context, pairs []*record, all bool) error {
	if all {
		if err := r.changePeer(ctx, func(peer *internalpb.PeerRecord) { peer.Add = nil }); err != nil {
			return err
		}
	}
	if err := r.change(ctx, among(pairs, isSettledPrimary), endPairing); err != nil {
		return err
	}
	r.announce(event.Warning, filter(pairs, isSettledPrimary), "the pairing has ended, and this cluster serves on")
	return r.sweep(ctx)
}

// RemoveStandby implements vipkvpb.StandbyServer.
func (s *Service) RemoveStandby(ctx context.Context, req *vipkvpb.RemoveStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return onRunner(ctx, s, vipkvpb.Standby_RemoveStandby_FullMethodName, req, (*runner).remove)
}

func (r *runner) remove(ctx context.Context, req *vipkvpb.RemoveStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	var peer *internalpb.PeerRecord
	var unmet error
	if !req.Force {
		peer, unmet = r.meetPeer(ctx)
	}
	pairs, err := r.choose(ctx, req.Tenants)
	if err != nil {
		return nil, err
	}
	name, all, copies := req.Tenants.Name, req.Tenants.All, filter(pairs, isCopy)
	switch moving := slices.IndexFunc(pairs, isMoving); {
	case moving >= 0:
		err = refuse("tenant %q is changing sides; let that end, or promote one side", pairs[moving].Name)
	case len(pairs) == 0 && !all:
		if !slices.ContainsFunc(r.cfg.Fences.Pairs(), func(p *record) bool { return p.Name == name }) { // otherwise it is a repetition
			_, err = r.choosePaired(ctx, req.Tenants)
		}
	case req.Force && (all || len(copies) == 0):
		err = r.unpairPrimaries(ctx, pairs, all)
	case req.Force && follows(copies[0]) && copies[0].Whole:
		err = refuse("this cluster has the standby of tenant %q, which may be its last copy; "+
			"remove it without --force, or promote it if the primary is lost", name)
	case req.Force:
		err = r.deleteCopies(ctx, copies)
	case len(copies) == 0 && len(pairs) > 0 && !all:
		err = refuse("this cluster is the primary of tenant %q; run the command on the standby's cluster, or give --force if that is lost", name)
	case unmet != nil:
		err = unmet
	default:
		if err = cmp.Or(r.checkCloned(ctx, copies, "--force"), r.checkNoLost(ctx, copies)); err == nil {
			err = r.releaseCopies(ctx, peer, &internalpb.ReleaseRequest{Pairs: copies, All: all})
		}
		if err == nil && len(copies) == len(pairs) {
			err = r.unpairPrimaries(ctx, nil, all)
		}
	}
	if err != nil {
		return nil, err
	}
	r.runTask(ctx, taskSweep, r.sweep)
	return r.status(ctx, name)
}
