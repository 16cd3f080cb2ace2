package follow

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/kv/standby/journal"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Check returns the tenants that cannot go on from their positions, as after a rollback of either side. ask is a Source.Round.
// Check waits for no job, so the Follower's own Source may call it.
func (f *Follower) Check(
	ctx context.Context, tenants []Tenant, ask func(context.Context, *internalpb.JournalRoundRequest) (*internalpb.JournalRoundResponse, error),
) (journal.Failures, error) {
	s, err := f.ledger.open(ctx)
	if err != nil {
		return nil, err
	}
	before, req, byRemote := s.positions(), &internalpb.JournalRoundRequest{To: journal.CheckOnly}, map[uint32]Tenant{}
	for _, t := range tenants {
		if at := before[t.Local].newest(); at != 0 {
			req.Tenants, byRemote[uint32(t.Remote)] = append(req.Tenants, t.at(at)), t
		}
	}
	if len(req.Tenants) == 0 {
		return nil, nil
	}
	round, err := ask(ctx, req)
	if err != nil || len(round.Failures) == 0 {
		return nil, err
	}
	if s, err = f.ledger.open(ctx); err != nil {
		return nil, err
	}
	failed := journal.Failures{}
	for _, failure := range round.Failures {
		if t, asked := byRemote[failure.Tenant]; asked {
			if s.positions()[t.Local] != before[t.Local] { // a trim may have passed the position in the request
				return nil, errOvertaken
			}
			failed[t.Local] = failureError(failure)
		}
	}
	return failed, nil
}

// checkCopies is Check for the job's unfinished first copies. Their pages are newer than the positions that a round checks.
func (j *job) checkCopies(ctx context.Context) error {
	copies := slices.DeleteFunc(j.remaining(j.tenants), func(t Tenant) bool { return j.position(t).consistent() })
	if len(copies) == 0 {
		return nil
	}
	failed, err := j.Check(ctx, copies, j.source().Round)
	j.fail(failed)
	return err
}
