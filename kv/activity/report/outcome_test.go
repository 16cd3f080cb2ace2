package report

import (
	"errors"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

var leaderless = &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: 7}}

func TestARefusalForAnUnavailableRangeIsAFailureHoweverQuick(t *testing.T) {
	for cause, want := range map[error]outcome{leaderless: ignored, errors.Join(mvcc.ErrUnavailable, leaderless): failed} {
		e := attempt(nil)
		e.Code, e.Cause, e.Took = leaderless.Code(), cause, time.Millisecond
		if got := outcomeOf(e, false); got != want {
			t.Errorf("%v: the outcome is %d, want %d", cause, got, want)
		}
	}
}

func TestABatchIsJudgedByItsAppends(t *testing.T) {
	type parts = []*vipkvpb.AppendOutcome
	throttled := func(reason string) *vipkvpb.AppendOutcome {
		return &vipkvpb.AppendOutcome{Error: (&rpcerr.ThrottledError{Throttled: &vipkvpb.Throttled{Reason: reason}}).Detail()}
	}
	done := &vipkvpb.AppendOutcome{Appended: &vipkvpb.AppendResponse{}}
	unreached, locked := throttled("the range of the stream was not reached in time"), throttled("a transaction has locked the stream")
	for name, c := range map[string]struct {
		appends parts
		took    time.Duration
		want    outcome
	}{
		"all done":        {parts{done, done}, time.Second, served},
		"a range is down": {parts{done, unreached}, time.Second, failed},
		"no leader":       {parts{done, {Error: leaderless.Detail()}}, time.Millisecond, failed},
		"a short timeout": {parts{unreached}, time.Millisecond, ignored},
		"a busy store":    {parts{done, throttled("the store is busy")}, time.Second, busy},
		"one is locked":   {parts{locked, done}, time.Second, served},
		"all are locked":  {parts{locked}, time.Second, contention},
		"a user's share":  {parts{throttled("the conversation remembers 9 bytes of client ids")}, time.Second, contention},
	} {
		e := attempt(nil)
		e.Appends, e.Took = c.appends, c.took
		if got := outcomeOf(e, false); got != c.want {
			t.Errorf("%s: the outcome is %d, want %d", name, got, c.want)
		}
	}
}
