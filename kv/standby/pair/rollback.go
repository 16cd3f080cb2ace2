package pair

import (
	"context"
	"errors"

	"github.com/vipkv/vipkv/kv/standby/follow"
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

// checkPositions fails unless the records that the peer has just sent fit the rows of some standbys. After a rollback of either
// side they may lack revocations, or the keys of those rows. Such a standby becomes stale with the records that it has.
func (r *runner) checkPositions(ctx context.Context, standbys []*record) error {
	failed, err := r.follower.Check(ctx, toFollow(standbys...),
		func(ctx context.Context, req *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error) {
			resp, err := r.peer.Round(ctx, req)
			return resp.GetRound(), err
		})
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
