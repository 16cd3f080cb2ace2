package pair

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// probeTimeout is how long a promotion waits for a sign of the peer.
const probeTimeout = 2 * time.Second

// PromoteStandby implements vipkvpb.StandbyServer.
func (s *Service) PromoteStandby(ctx context.Context, req *vipkvpb.PromoteStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	return onRunner(ctx, s, vipkvpb.Standby_PromoteStandby_FullMethodName, req, (*runner).promote)
}

func (r *runner) promote(ctx context.Context, req *vipkvpb.PromoteStandbyRequest) (*vipkvpb.StandbyStatus, error) {
	work, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	probe, endProbe := context.WithTimeout(work, probeTimeout)
	defer endProbe()
	began := time.Now()
	_ = r.exchange(probe) // it fails if the peer is lost
	answers := r.seen.Load().connected() && !r.seen.Load().at.Before(began)
	if answers || slices.ContainsFunc(r.cfg.Fences.Pairs(), isMoving) {
		r.runTask(work, taskMove, r.move) // a switch that can still end loses nothing
	}
	err1 := r.disown(work)
	chosen, err2 := r.choosePaired(work, req.Tenants)
	positions, err3 := r.follower.Status(work)
	if err := cmp.Or(err1, err2, err3); err != nil {
		return nil, err
	}
	pairs := filter(chosen, func(p *record) bool { return promotable(p) && positions[idOf(p)].Consistent })
	forced := filter(chosen, func(p *record) bool {
		return req.Force && (p.Role == superseded || p.Step == unusable && positions[idOf(p)].Consistent)
	})
	losers := filter(forced, func(p *record) bool { return p.Role == superseded })
	if !req.Tenants.All && len(pairs)+len(forced) == 0 && !claims(chosen[0]) && chosen[0].Step != opening {
		return nil, r.whyNotPromoted(work, chosen[0], positions[idOf(chosen[0])])
	}
	if answers && r.canSwitch(work, pairs) {
		return nil, refuse("the primary's cluster answers, so nothing has to be lost: use `vipkv standby switch`")
	}
	for _, p := range forced {
		if answers && claims(r.seen.Load().pairOf(p)) {
			return nil, refuse("the other cluster answers, and serves tenant %q; keep its writes with `vipkv standby rejoin` and `switch`, "+
				"or stop its nodes and repeat the command", p.Name)
		}
	}
	for _, p := range losers {
		positions[idOf(p)] = follow.Status{Received: proto.Timestamp(p.At)}
	}
	if pairs = append(pairs, forced...); len(pairs) > 0 && !req.AcceptLoss {
		return nil, r.errLoss(pairs, positions)
	}
	if err := r.prepareLosers(work, losers); err != nil {
		return nil, err
	}
	begun := filter(chosen, func(p *record) bool { return p.Step == promoting || p.Step == opening })
	if err := r.passWrites(work, slices.Concat(pairs, begun), positions, began, req.AdvanceClock); err != nil {
		return nil, err
	}
	if answers {
		r.takeLastErasures(work, pairs, positions)
	}
	isForced := among(forced, isCopy)
	err := r.change(work, among(pairs, func(p *record) bool { return promotable(p) || isForced(p) }), func(p *record) {
		if p.Kept = false; p.Role == superseded {
			p.Role, p.Reason = standby, tenant.WasSuperseded
		}
		p.Step, p.Generation, p.At = promoting, p.Generation+2, uint64(positions[idOf(p)].Received)
	})
	if err != nil {
		return nil, err
	}
	r.runTask(work, taskMove, r.move)
	if req.AcceptLoss {
		if err := cmp.Or(r.resume(ctx, chosen), r.inheritAdding(ctx, req.Tenants)); err != nil {
			return nil, err
		}
	}
	if gone, err := r.pairs(ctx, among(chosen, atStep(removed))); err != nil {
		return nil, err
	} else if len(gone) > 0 {
		return nil, refuse("%s: not promoted, because the copy was replaced by a rejoin or removed meanwhile; "+
			"see `vipkv standby status`, and repeat the command", nameSome(gone[0].Name, len(gone)))
	}
	return r.status(ctx, req.Tenants.Name)
}

// prepareLosers lets superseded tenants be opened like standbys.
func (r *runner) prepareLosers(ctx context.Context, losers []*record) error {
	if len(losers) == 0 {
		return nil
	}
	if err := cmp.Or(r.cfg.ClusterVersion.Require(version.Readiness, "the promotion of a superseded tenant"), r.sweep(ctx)); err != nil {
		return err
	}
	return r.positionAtEnd(ctx, losers)
}

// positionAtEnd gives former primaries a position above all their writes.
func (r *runner) positionAtEnd(ctx context.Context, pairs []*record) error {
	if len(pairs) == 0 {
		return nil
	}
	now, err := r.cfg.Now(ctx)
	if err != nil {
		return err
	}
	for _, p := range pairs { // one that was superseded during a switch has the peer's timestamps
		now = max(now, proto.Timestamp(p.At))
	}
	return r.follower.Follow(ctx, idsOf(pairs), now)
}

// passWrites fails if standbys would have to wait for long until this cluster's time has passed their writes. If advance is
// true, it sets the time forward instead.
//
// It also passes the time that the peer had when the command began, so that the request ids of pending calls are older than
// the new branch. It waits at most behindMax for that.
func (r *runner) passWrites(ctx context.Context, pairs []*record, positions map[proto.TenantID]follow.Status, began time.Time, advance bool) error {
	var newest follow.Status
	for _, p := range pairs {
		newest.Received = max(newest.Received, positions[idOf(p)].Received)
	}
	var peerMs int64
	if seen := r.seen.Load(); seen.answer != nil && len(pairs) > 0 {
		peerMs = seen.timeAt(began)
	}
	switch behind := r.clockBehind(newest).Round(time.Second); {
	case advance && behind > 0:
		return r.advanceClock(ctx, pairs, "a promotion", max(newest.Received.Physical(), peerMs))
	case behind >= follow.ClockWaitMax:
		return refuse("this cluster's time is %v behind the primary's last write, so nothing was promoted; give --advance-clock "+
			"to set it forward, which makes the keys of all its tenants expire that much earlier", behind)
	}
	if lead := time.Duration(peerMs-r.cfg.NowMs()) * time.Millisecond; lead > 0 {
		sleep(ctx, min(lead, behindMax))
	}
	return ctx.Err()
}

func promotable(p *record) bool {
	return isNamed(p) && p.Role == standby && (p.Step == steady || p.Step == stale || p.Step == yielded)
}

func (r *runner) whyNotPromoted(ctx context.Context, p *record, position follow.Status) error {
	switch peer, _, err := r.readPeer(ctx); {
	case err != nil:
		return err
	case p.Role == superseded:
		return refuse("tenant %q: %s; to serve this copy instead, give --force", p.Name, lastingProblem(peer, p))
	case p.Step == unusable && position.Consistent:
		return refuse("tenant %q: %s; if the primary is lost, give --force to serve this copy, which lacks whatever the recovery has lost",
			p.Name, lastingProblem(peer, p))
	case p.Step == unusable:
		return refuse("tenant %q: %s; if the primary is lost, run `vipkv standby remove %[1]s --force`, and restore a backup",
			p.Name, lastingProblem(peer, p))
	case p.Step == yielding:
		return refuse("tenant %q is still ending its service here; repeat the command when `vipkv status` shows all ranges led", p.Name)
	}
	return errCopying(p)
}

// canSwitch reports whether the peer, which answers, still delivers the writes of all given tenants that follow it, or is
// in the middle of a switch with one.
func (r *runner) canSwitch(ctx context.Context, pairs []*record) bool {
	seen := r.seen.Load()
	if slices.ContainsFunc(pairs, func(p *record) bool { return seen.pairOf(p).GetStep() == opening }) {
		return true
	}
	following := filter(pairs, follows)
	if len(following) == 0 {
		return false
	}
	before, _ := r.follower.Status(ctx) // without it, any position counts as progress
	if r.catchUp(ctx, following, 0) == nil {
		return true
	}
	after, _ := r.follower.Status(ctx)
	return !slices.ContainsFunc(following, func(p *record) bool { return after[idOf(p)].Received <= before[idOf(p)].Received })
}

func (r *runner) errLoss(pairs []*record, positions map[proto.TenantID]follow.Status) error {
	oldest := uint64(math.MaxUint64)
	for _, p := range pairs {
		oldest = min(oldest, uint64(positions[idOf(p)].Received))
	}
	loss := timeOf(oldest)
	if !r.cfg.ClusterVersion.Open(version.Branches) {
		loss += "; " + keepsEpochs
	}
	return refuse("%s: a promotion loses the primary's writes, erasures and revocations after %s; to go on, give --accept-loss",
		nameSome(pairs[0].Name, len(pairs)), loss)
}

// restamp lets promoted tenants serve once their consumers can continue. One whose cursors fail does not hold up the others.
func (r *runner) restamp(ctx context.Context) error {
	pairs, err := r.pairs(ctx, atStep(restamping))
	if err != nil || len(pairs) == 0 {
		return err
	}
	done := make([]*record, len(pairs))
	failure := forEach(pairs, func(i int, p *record) error {
		_, _, hasHolds, err := r.cfg.KV.Get(ctx, barriersKey(p.Tenant))
		if hasHolds {
			err = r.cfg.Restamp(ctx, p)
		}
		if _, suspended := errors.AsType[*rpcerr.TenantStateError](err); suspended {
			r.announce(event.Warning, pairs[i:i+1], "it was promoted while suspended, so its consumers will get a gap")
		} else if err != nil {
			return err
		}
		done[i] = p
		return nil
	})
	done = filter(done, isPaired)
	if err := r.cfg.Registry.ChangePairs(ctx, done, func(p *record) { p.Step, p.Unswept = promoted, true }); err != nil || len(done) == 0 {
		return cmp.Or(err, failure)
	}
	oldest := slices.MinFunc(done, func(a, b *record) int { return cmp.Compare(a.At, b.At) })
	r.announce(event.Warning, done, "this cluster was promoted; the peer's writes after "+timeOf(oldest.At)+" are lost")
	return failure
}

// resume lets those of some primaries serve that wait for the peer (I4).
func (s *Service) resume(ctx context.Context, pairs []*record) error {
	if s.unchecked.Load() == 0 {
		return nil
	}
	now, err := s.cfg.Now(ctx)
	if err != nil {
		return err
	}
	s.lowerUnchecked(ctx, uint64(now))
	waiting := func(p *record) bool { return waits(p, uint64(now)) }
	return s.change(ctx, among(pairs, waiting), func(p *record) { p.Resumed = uint64(now) })
}
