package pair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// behindMax bounds how far the standby's time may lie behind the primary's at a switch. Writes pause for that long.
	behindMax = 10 * time.Second
	// catchUpTimeout bounds the catching up before a switch, and each attempt at its last round.
	catchUpTimeout = 15 * time.Second
	// commandTime is how long a switch or a promotion works before it answers that it is still in progress.
	commandTime = 50 * time.Second
)

// SwitchStandby implements vipkvpb.StandbyServer.
func (s *Service) SwitchStandby(ctx context.Context, req *vipkvpb.SwitchStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return onRunner(ctx, s, vipkvpb.Standby_SwitchStandby_FullMethodName, req, (*runner).switchHere)
}

func (r *runner) switchHere(ctx context.Context, req *vipkvpb.SwitchStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	work, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	if _, err := r.requirePeer(work); err != nil {
		return nil, err
	}
	peer, unmet := r.meetPeer(work)
	pairs, err := r.choosePaired(work, req.Tenants)
	if err != nil {
		return nil, err
	}
	if pairs = filter(pairs, func(p *record) bool { return !claims(p) && p.Step != opening }); len(pairs) > 0 {
		if unmet != nil {
			return nil, refuse("%s. A switch needs both clusters; if the primary is lost, see `vipkv standby promote --help`", textOf(unmet))
		}
		if err := r.prepareSwitch(work, peer, pairs, req.AdvanceClock); err != nil {
			return nil, err
		}
		if _, err := r.peer.Yield(work, &internalpb.PairList{Pairs: pairs}); status.Code(err) == codes.FailedPrecondition {
			return nil, ofPeer(peer, err)
		} else if err = cmp.Or(err, r.exchange(work)); err != nil {
			return nil, status.Errorf(codes.Unavailable, "%s has not confirmed the switch (%s); if it has stopped serving, "+
				"the clusters complete the switch when they meet: repeat the command", peer.Peer.Name, textOf(err))
		}
	}
	r.runTask(work, taskMove, r.move)
	if err := r.inheritAdding(ctx, req.Tenants); err != nil {
		return nil, err
	}
	return r.status(ctx, req.Tenants.Name)
}

// prepareSwitch fails unless this cluster can serve some tenants, and catches up with those that the peer still serves. If
// advance is true, it sets the time forward to the peer's instead of refusing. That cannot be undone, so it comes after all checks.
func (r *runner) prepareSwitch(ctx context.Context, peer *internalpb.PeerRecord, pairs []*record, advance bool) error {
	site, err := r.peerSite(ctx, peer)
	if err != nil {
		return err
	}
	seen := r.seen.Load()
	if own := uint32(r.cfg.ClusterVersion.Current()); own < site.ClusterVersion {
		return refuse("%s has the cluster version %d, and %s has %d; first run `vipkv upgrade finish` on %[1]s",
			peer.Name, own, peer.Peer.Name, site.ClusterVersion)
	}
	behind := seen.aheadMs > behindMax.Milliseconds()
	if behind && !advance {
		return refuse("the time of %s is %d s behind that of %s, and writes would pause for as long; %s",
			peer.Name, seen.aheadMs/1000, peer.Peer.Name, clockAdvice)
	}
	if view, err := r.view(ctx); err != nil {
		return err
	} else if obstacle := obstacleIn(view); obstacle != "" {
		return refuse("%s cannot take over: %s", peer.Name, obstacle)
	}
	if err := forEach(pairs, func(_ int, p *record) error { return r.checkReady(ctx, peer, p, seen) }); err != nil {
		return err
	}
	served := filter(pairs, func(p *record) bool { return journals(seen.pairOf(p)) })
	if err := r.catchUp(ctx, served, 0); err != nil {
		return refuse("%s has not caught up (%s), and %s serves on; repeat the command when `vipkv standby status` shows a small lag",
			peer.Name, textOf(err), peer.Peer.Name)
	}
	if !behind {
		return nil
	}
	if err := r.cfg.ClusterVersion.Require(version.Outcomes, "a switch with --advance-clock"); err != nil {
		return err
	}
	return r.advanceClock(ctx, pairs, "a switch", seen.timeAt(time.Now()))
}

func (r *runner) catchUp(ctx context.Context, pairs []*record, to uint64) error {
	if len(pairs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return r.follower.CatchUp(ctx, toFollow(pairs...), proto.Timestamp(to))
}

func errCopying(p *record) error {
	return refuse("the first copy of tenant %q is unfinished, so the standby lacks some of its data; "+
		"wait until `vipkv standby status` shows it as following, or restore a backup if the primary is lost", p.Name)
}

// checkReady fails unless a standby can become the primary without a loss.
func (r *runner) checkReady(ctx context.Context, peer *internalpb.PeerRecord, p *record, seen *sighting) error {
	switch problem := cmp.Or(lastingProblem(peer, p), seen.setbacks[p.Domain].text); {
	case isKept(p):
		return errCopying(p)
	case problem != "":
		return refuse("tenant %q: %s", p.Name, problem)
	case hasYielded(p):
		return refuse("tenant %q is being switched to %s; repeat the command when that has ended", p.Name, peer.Peer.Name)
	case !p.Whole:
		return errCopying(p)
	}
	placement, err1 := r.placementOf(ctx, p.Tenant)
	t, err2 := r.cfg.Registry.ByID(ctx, idOf(p))
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	if missing := placement.GetMissing(); len(missing) > 0 && len(placement.Policy.GetRequire()) > 0 {
		return refuse("%s cannot meet the placement of tenant %q: %s; see `vipkv tenant place --help`", peer.Name, p.Name, strings.Join(missing, "; "))
	}
	return r.checkKeys(ctx, p.Name, t.Keys)
}

// beginYield serves Link.Yield. The generations in the request keep a late call from undoing a later switch.
func (r *runner) beginYield(ctx context.Context, req *internalpb.PairList) (*internalpb.Empty, error) {
	theirs := byDomain(req.Pairs)
	due := func(p *record) bool {
		return journals(p) && p.Journal == theirs[p.Domain].GetJournal() && p.Generation == theirs[p.Domain].Generation
	}
	all, err := r.pairs(ctx, nil)
	if err != nil {
		return nil, err
	}
	own := byDomain(all)
	for domain, q := range theirs {
		if p := own[domain]; !due(p) && (p.GetRole() != standby || p.Generation != q.Generation+1) {
			return nil, refuse("tenant %q has changed its role meanwhile; see `vipkv standby status`", q.Name)
		}
	}
	r.runTask(ctx, taskInspect, r.inspect)            // so that the peer can name the tenants that stay here
	if err := r.refreshNodes(ctx, true); err != nil { // the wait for a silent node is spent while the tenants are still served
		return nil, err
	}
	err = r.change(ctx, due, func(p *record) { p.Role, p.Step, p.Generation, p.Whole = standby, yielding, p.Generation+1, true })
	if err != nil {
		return nil, err
	}
	r.audit("Yield", filter(all, due))
	return &internalpb.Empty{}, r.moving.do(ctx, func() error { return r.yield(ctx) })
}

// move takes all switches and promotions as far as this cluster can.
func (r *runner) move(ctx context.Context) error {
	return r.moving.do(ctx, func() error {
		if err := r.disown(ctx); err != nil {
			return err
		}
		return cmp.Or(r.takeOver(ctx), r.open(ctx), r.restamp(ctx), r.yield(ctx))
	})
}

// yield ends the service of former primaries, and stores the timestamp that lies above all that their clients have seen.
func (r *runner) yield(ctx context.Context) error {
	pairs, err := r.pairs(ctx, atStep(yielding))
	if err != nil || len(pairs) == 0 {
		return err
	}
	if err := errors.Join(r.refreshNodes(ctx, true), r.cfg.Journal.Confirm(ctx, idsOf(pairs))); err != nil {
		return err
	}
	end, err := r.cfg.Now(ctx)
	if err != nil {
		return err
	}
	if err := r.follower.Follow(ctx, idsOf(pairs), end); err != nil {
		return err
	}
	err = r.cfg.Registry.ChangePairs(ctx, pairs, func(p *record) {
		p.Step, p.At = yielded, uint64(end)
		r.handOverLead(p)
	})
	if err != nil {
		return err
	}
	r.announce(event.Info, pairs, "this cluster has become the standby in a switch")
	return nil
}

// takeOver applies the last writes of the tenants that the peer has yielded.
func (r *runner) takeOver(ctx context.Context) error {
	seen := r.seen.Load()
	pairs, err := r.pairs(ctx, func(p *record) bool {
		q := seen.pairOf(p)
		return follows(p) && feeds(q, p) && q.Step == yielded && q.Generation == p.Generation+1
	})
	if err != nil || len(pairs) == 0 || !seen.connected() {
		return err
	}
	stampOf, err := r.stamps(ctx)
	if err != nil {
		return err
	}
	byEnd := map[uint64][]*record{}
	for _, p := range pairs {
		if st := seen.states[p.Domain]; gproto.Equal(st.Stamp, stampOf(p)) { // otherwise an exchange has yet to copy its records
			byEnd[st.Pair.At] = append(byEnd[st.Pair.At], p)
		}
	}
	for end, group := range byEnd {
		if err := r.catchUp(ctx, group, end); err != nil {
			return fmt.Errorf("apply the last round: %w", err)
		}
		begin := func(p *record) { p.Step, p.DatedFromMs = opening, seen.pairOf(p).DatedFromMs }
		if err := r.cfg.Registry.ChangePairs(ctx, group, begin); err != nil {
			return err
		}
	}
	return nil
}

// open makes primaries of the standbys that need nothing more from the peer.
func (r *runner) open(ctx context.Context) error {
	pairs, err := r.pairs(ctx, func(p *record) bool { return p.Step == opening || p.Step == promoting })
	if err != nil || len(pairs) == 0 {
		return err
	}
	ends, err := r.follower.Open(ctx, idsOf(pairs))
	if err != nil {
		return err
	}
	now, err := r.cfg.Now(ctx)
	if err != nil {
		return err
	}
	err = r.cfg.Registry.ChangePairs(ctx, pairs, func(p *record) {
		if p.Reason != tenant.WasSuperseded { // otherwise the histories have parted earlier
			p.At = uint64(ends[idOf(p)])
		}
		r.takeOverLead(p, now)
		p.Erasing = false
		p.Bounded = p.MaxLagMs != 0 && p.Step == opening // a promoted tenant has no standby to wait for
		if p.Role, p.Reason, p.Since = primary, "", uint64(now); p.Step == opening {
			p.Step, p.Generation = steady, p.Generation+1
		} else {
			p.Step, p.Resumed, p.FormerOrigin, p.Origin = restamping, uint64(now), p.Origin, random(len(r.cfg.Self.Cluster))
			p.PromotedAt = p.At
		}
	})
	if err != nil {
		return err
	}
	r.announce(event.Info, filter(pairs, atStep(opening)), "this cluster has become the primary in a switch")
	return errors.Join(r.refreshNodes(ctx, false), r.cfg.Journal.Confirm(ctx, idsOf(pairs)))
}
