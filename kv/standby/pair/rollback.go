package pair

import (
	"context"
	"errors"

	"github.com/vipkv/vipkv/kv/standby/follow"
	"github.com/vipkv/vipkv/kv/standby/journal"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const stoppedFollowing = "the standby has stopped following; `vipkv standby status` says what to do"

func isRollback(err error) bool {
	return errors.Is(err, follow.ErrRolledBack) || errors.Is(err, follow.ErrPrimaryRolledBack)
}

// standbyIsAhead reports whether a tenant's standby can be promoted, and may have writes that its primary has lost.
func standbyIsAhead(p *record) bool {
	return p.Step == stale && p.Whole && p.Reason == follow.ErrPrimaryRolledBack.Error()
}

func (r *runner) askRound(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error) {
	resp, err := r.patient(dataTimeout).Round(ctx, req)
	return resp.GetRound(), err
}

// aheadOfPrimaries returns the copies that may have writes which their primaries have lost. It asks the peer about stale ones,
// because a journal that has ended for another reason hides a rollback.
func (r *runner) aheadOfPrimaries(ctx context.Context, copies []*record) ([]*record, error) {
	seen := r.seen.Load()
	unsure := filter(copies, func(p *record) bool {
		return p.Role == standby && p.Step == stale && p.Whole && isSettledPrimary(seen.pairOf(p)) && seen.pairOf(p).Tenant == p.PeerTenant
	})
	failed, err := r.follower.Check(ctx, toFollow(unsure...), r.askRound)
	return filter(copies, func(p *record) bool {
		return standbyIsAhead(p) || errors.Is(failed[idOf(p)], follow.ErrPrimaryRolledBack)
	}), err
}

// checkPositions fails unless the records that the peer has just sent fit the rows of some standbys. After a rollback of either
// side they may lack revocations, or the keys of those rows. Such a standby becomes stale with the records that it has.
func (r *runner) checkPositions(ctx context.Context, standbys []*record) error {
	failed, err := r.follower.Check(ctx, toFollow(standbys...), r.askRound)
	if err != nil || len(failed) == 0 {
		return err
	}
	positions, err := r.follower.Status(ctx)
	if err != nil {
		return err
	}
	ended := filter(standbys, func(p *record) bool { return isRollback(failed[idOf(p)]) })
	err = r.cfg.Registry.ChangePairs(ctx, ended, func(p *record) {
		p.Whole = p.Whole || positions[idOf(p)].Consistent
		endJournal(failed[idOf(p)].Error())(p)
	})
	if err != nil {
		return err
	}
	r.announce(event.Error, ended, stoppedFollowing)
	return failed.Err()
}

// expectCopies records that new journals have sent nothing yet, so a rollback to before their first copies is noticed too.
func (s *Service) expectCopies(ctx context.Context, pairs []*record) error {
	earliest := map[proto.TenantID]proto.Timestamp{}
	for _, p := range pairs {
		earliest[idOf(p)] = 1
	}
	return s.feed().Expect(ctx, earliest)
}

// withoutRolledBack leaves out the primaries that wait for the peer, or whose standbys are ahead. The journal in an old disk image
// looks full, and its end would hide the rollback from the standby.
func (r *runner) withoutRolledBack(ctx context.Context, pairs []*record) ([]*record, error) {
	if pairs = filter(pairs, func(p *record) bool { return !waits(p, r.unchecked.Load()) }); len(pairs) == 0 {
		return nil, nil
	}
	seen, req, ahead := r.seen.Load(), &internalpb.JournalRoundRequest{To: journal.CheckOnly}, map[uint32]bool{}
	for _, p := range pairs {
		req.Tenants = append(req.Tenants,
			&internalpb.JournalTenant{Id: p.Tenant, Journal: seen.pairOf(p).GetJournal(), At: seen.states[p.Domain].GetPosition()})
	}
	round, err := r.feed().Round(ctx, req)
	for _, failure := range round.GetFailures() {
		ahead[failure.Tenant] = seen.connected() && failure.Reason == journal.ReasonNeverSent
	}
	return filter(pairs, func(p *record) bool { return !ahead[p.Tenant] }), err
}
