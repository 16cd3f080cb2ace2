package route

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func testRouter(f *routetest.Ranges) *Router {
	cfg := DefaultConfig()
	cfg.Ranges, cfg.BackoffMin, cfg.BackoffMax = f, time.Microsecond, time.Microsecond
	return New(cfg)
}

func put() *mvcc.Request {
	return &mvcc.Request{Message: &vipkvpb.PutRequest{
		Key: []byte("k"), RequestId: requestID()}}
}

func requestID() *vipkvpb.RequestId {
	id := reqid.New(1, [reqid.Length]byte{})
	return &vipkvpb.RequestId{Id: id[:]}
}

func valid(req *mvcc.Request) *mvcc.Command {
	cmd, err := mvcc.Parse(*req)
	if err != nil {
		panic(err)
	}
	return cmd
}

// to returns a command that goes to a key. If there are others, all must lie in one range.
func to(key string, req *mvcc.Request, others ...string) *mvcc.Command {
	cmd := valid(req)
	cmd.Route = mvcc.Route{Key: []byte(key)}
	for _, k := range others {
		cmd.OneRange = true
		cmd.Spans = append(cmd.Spans, mvcc.Span{Start: []byte(k)})
	}
	return cmd
}

func notLeader(hint uint64) error {
	return &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{LeaderStore: hint}}
}

// A router finds the leader by hints and by trying replicas, remembers it, and sends the same request id every time.
func TestRouterFindsTheLeader(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
	leader := proto.StoreID(3)
	f.Run = func(s proto.StoreID, _ *mvcc.Command) error {
		switch s {
		case leader:
			return nil
		case 1:
			return notLeader(2)
		}
		return status.Error(codes.Unavailable, "connection refused")
	}
	r := testRouter(f)
	for range 2 {
		if _, err := r.Send(t.Context(), to("k", put())); err != nil {
			t.Fatal(err)
		}
	}
	if last := f.Asked[len(f.Asked)-2:]; last[0] != leader || last[1] != leader {
		t.Errorf("asked %v: the leader was not remembered", f.Asked)
	}
	for _, id := range f.IDs {
		if !bytes.Equal(id, requestID().Id) {
			t.Errorf("an attempt had request id %q", id)
		}
	}
	leader = 2
	if _, err := r.Send(t.Context(), to("k", put())); err != nil {
		t.Fatalf("after the leader moved: %v (asked %v)", err, f.Asked)
	}
}

// After a split, the stale location is removed, and a lookup that returns the old descriptor does not restore it.
func TestRouterLearnsOfSplits(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
	f.Run = func(_ proto.StoreID, req *mvcc.Command) error {
		if req.Epoch == 1 {
			f.Locations = []*internalpb.RangeLocation{routetest.Range(2, "", "m", 2, 1), routetest.Range(3, "m", "", 2, 2)}
			return &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
		}
		return nil
	}
	r := testRouter(f)
	if _, err := r.Send(t.Context(), to("z", put())); err != nil {
		t.Fatal(err)
	}
	if loc, store := r.cached(mvcc.Route{Key: []byte("z")}); loc.desc.RangeId != 3 || store != 2 {
		t.Errorf("z is in range %d on store %d", loc.desc.RangeId, store)
	}
	r.insert(routetest.Range(2, "", "", 1, 1))
	if loc, _ := r.cached(mvcc.Route{Key: []byte("z")}); loc == nil || loc.desc.RangeId != 3 {
		t.Error("an older descriptor replaced a newer one")
	}
	if loc, _, err := r.locate(t.Context(), mvcc.Route{Key: []byte("m"), Before: true}); err != nil || loc.desc.RangeId != 2 {
		t.Errorf("keys before m are in %v, %v", loc, err)
	}
}

// A node learns from the commands of other nodes which ranges it leads, and keeps a newer location.
func TestRouterNotesTheRangesThatItsNodeLeads(t *testing.T) {
	r := testRouter(&routetest.Ranges{})
	r.cfg.Self = 1
	expect := func(when string, a, z bool) {
		t.Helper()
		if gotA, gotZ := r.Leads([]byte("a")), r.Leads([]byte("z")); gotA != a || gotZ != z {
			t.Errorf("%s: it leads a: %v, and z: %v", when, gotA, gotZ)
		}
	}
	expect("with an empty cache", false, false)
	whole, left, right := routetest.Range(2, "", "", 1, 2), routetest.Range(2, "", "m", 2, 2), routetest.Range(3, "m", "", 2, 2)
	r.NoteLed(whole.Desc)
	expect("before a split", true, true)
	r.NoteLed(right.Desc)
	expect("after a split", false, true)
	r.insert(left)
	r.NoteLed(whole.Desc)
	expect("after a late note", false, true)
	r.NoteLed(left.Desc)
	expect("as the new leader", true, true)
}

// The driver may know only one half of a split. Range waits for the other, but not for ever.
func TestRangeWaitsForTheOtherHalfOfASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "m", 2, 1)}}
		cfg := DefaultConfig()
		cfg.Ranges = f
		r, began := New(cfg), time.Now()
		if d, err := r.Range(t.Context(), []byte("z")); status.Code(err) != codes.Unavailable || time.Since(began) != cfg.Timeout {
			t.Errorf("without a report: %v, %v after %v", d, err, time.Since(began))
		}
		time.AfterFunc(time.Second, func() {
			f.Lock()
			defer f.Unlock()
			f.Locations = append(f.Locations, routetest.Range(3, "m", "", 2, 2))
		})
		if d, err := r.Range(t.Context(), []byte("z")); d.GetRangeId() != 3 {
			t.Errorf("with a late report: %v, %v", d, err)
		}
	})
}

// A write that may have been executed gets an AmbiguousError, and a refused one a definite error.
func TestRouterTellsUnknownFromRefused(t *testing.T) {
	for name, c := range map[string]struct {
		err       error
		ambiguous bool
		final     bool // no second attempt
	}{
		"unknown outcome":   {rpcerr.Ambiguous("leader lost"), true, false},
		"connection broken": {status.Error(codes.Unavailable, "EOF"), true, false},
		"queue full":        {rpcerr.Throttled("full", 0), false, false},
		"no leader":         {notLeader(0), false, false},
		"condition":         {&rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{}}, false, true},
		"internal":          {errors.New("a bug"), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
				f.Run = func(proto.StoreID, *mvcc.Command) error { return c.err }
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Millisecond)
				defer cancel()
				_, err := testRouter(f).Send(ctx, to("k", put()))
				var ambiguous *rpcerr.AmbiguousError
				if err == nil || errors.As(err, &ambiguous) != c.ambiguous {
					t.Errorf("got %v", err)
				}
				if c.final != (len(f.Asked) == 1) {
					t.Errorf("%d attempts", len(f.Asked))
				}
			})
		})
	}
}

// After an attempt that may have been executed, a refusal is a definite failure only if it also settles that attempt.
func TestRouterDoesNotCallAFailureWhatItDoesNotKnow(t *testing.T) {
	commit := func(version uint64) *mvcc.Request {
		return &mvcc.Request{Message: &vipkvpb.CommitRequest{
			Conditions: []*vipkvpb.Condition{{Key: []byte("a"), Version: version}}}}
	}
	failed := &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{ActualVersion: 9}}
	for name, c := range map[string]struct {
		request   *mvcc.Request
		then      error
		ambiguous bool
	}{
		"a version is gone":     {commit(7), failed, false},
		"a key exists, for now": {commit(0), failed, true},
		"the request id is too " +
			"old": {commit(7),
			&rpcerr.RequestOutsideWindowError{RequestOutsideWindow: &vipkvpb.RequestOutsideWindow{}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
			f.Run = func(proto.StoreID, *mvcc.Command) error {
				if len(f.Asked) == 1 {
					return status.Error(codes.Unavailable, "cut")
				}
				return c.then
			}
			_, err := testRouter(f).Send(t.Context(), to("a", c.request, "a", "z"))
			var ambiguous *rpcerr.AmbiguousError
			if err == nil || errors.As(err, &ambiguous) != c.ambiguous {
				t.Errorf("got %v", err)
			}
		})
	}
}

// A write that finds nothing to change succeeds without a trace, and its followers take effect. So no later refusal of that write
// settles their outcomes.
func TestARefusalDoesNotSettleTheFollowersOfALostAttempt(t *testing.T) {
	conflict := &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{LastSeq: 9}}
	appendAfter := func(seq uint64) *mvcc.Command {
		return valid(&mvcc.Request{Message: &vipkvpb.AppendRequest{Stream: []byte("log"), ExpectLastSeq: &seq, RequestId: requestID(),
			Records: []*vipkvpb.Record{{ClientId: "a"}}}})
	}
	for _, c := range []struct{ lost, followed bool }{{true, true}, {true, false}, {false, true}} {
		f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
		f.Run = func(proto.StoreID, *mvcc.Command) error {
			if c.lost && len(f.Asked) == 1 {
				return status.Error(codes.Unavailable, "cut")
			}
			return conflict
		}
		cmd := appendAfter(7)
		if cmd.Route = (mvcc.Route{Key: []byte("log")}); c.followed {
			cmd.Followers = []*mvcc.Command{appendAfter(8)}
		}
		_, err := testRouter(f).Send(t.Context(), cmd)
		if _, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err); err == nil || ambiguous != (c.lost && c.followed) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

// slowLeader is a range with a slow leader. Its other replicas redirect callers to the leader.
type slowLeader struct {
	routetest.Ranges
	needs time.Duration
}

func (f *slowLeader) Execute(
	ctx context.Context, s proto.StoreID, _ *mvcc.Command,
) (*mvcc.Response, error) {
	if s != 1 {
		return nil, notLeader(1)
	}
	select {
	case <-time.After(f.needs):
		return &mvcc.Response{}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// A command that needed more than a second was started again each second, and never finished.
func TestSlowCommandsGetMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &slowLeader{needs: 2500 * time.Millisecond}
		f.Locations = []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}
		r := testRouter(&f.Ranges)
		r.cfg.Ranges = f
		began := time.Now()
		if _, err := r.Send(t.Context(), to("k", put())); err != nil {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// stoppedLeader is the leader of a range until its machine stops. The others answer that they do not lead, except next.
type stoppedLeader struct {
	routetest.Ranges
	next proto.StoreID
}

func (f *stoppedLeader) Execute(ctx context.Context, s proto.StoreID, _ *mvcc.Command) (*mvcc.Response, error) {
	switch s {
	case 1:
		<-ctx.Done()
		return nil, ctx.Err()
	case f.next:
		return &mvcc.Response{}, nil
	}
	return nil, notLeader(1)
}

// Commands waited for a second for a leader that had stopped, although this node knew the new one.
func TestCommandsLeaveAStoppedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		loc := routetest.Range(2, "", "", 1, 1)
		f := &stoppedLeader{next: 3, Ranges: routetest.Ranges{Locations: []*internalpb.RangeLocation{loc}}}
		cfg := DefaultConfig()
		cfg.Ranges, cfg.Self = f, 2
		r := New(cfg)
		time.AfterFunc(300*time.Millisecond, func() { r.LeaderChanged(loc.Desc, 3) })
		for range 2 {
			began := time.Now()
			if _, err := r.Send(t.Context(), to("k", put())); err != nil || time.Since(began) > 400*time.Millisecond {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		}
	})
}

func TestBatchesLeaveAStoppedLeader(t *testing.T) {
	for announced, want := range map[bool]time.Duration{true: 300 * time.Millisecond, false: DefaultConfig().AttemptTimeout} {
		synctest.Test(t, func(t *testing.T) {
			loc := routetest.Range(2, "", "", 1, 1)
			cfg := DefaultConfig()
			cfg.Ranges, cfg.Self = &routetest.Ranges{Locations: []*internalpb.RangeLocation{loc}}, 4
			cfg.ExecuteAll = func(ctx context.Context, _ proto.StoreID, _ []*mvcc.Command) []*mvcc.Response {
				<-ctx.Done()
				return nil
			}
			r, cmd := New(cfg), to("k", put())
			if _, err := r.Range(t.Context(), cmd.Route.Key); err != nil {
				t.Fatal(err)
			}
			if announced {
				time.AfterFunc(want, func() { r.LeaderChanged(loc.Desc, 3) })
			}
			began := time.Now()
			responses := r.TryAll(t.Context(), []*mvcc.Command{cmd, cmd})
			if _, next := r.cached(cmd.Route); responses[0] != nil || time.Since(began) != want || next == 1 {
				t.Errorf("announced %t: %v after %v, and the next attempt goes to store %d", announced, responses, time.Since(began), next)
			}
		})
	}
}

// A command was sent although its caller had gone. Sometimes it was executed, and the caller got its answer.
func TestNothingIsSentAfterTheDeadline(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 1)}}
	f.Run = func(proto.StoreID, *mvcc.Command) error { return nil }
	r := testRouter(f)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := r.Send(ctx, to("k", put())); status.Code(err) != codes.Unavailable || len(f.Asked) > 0 {
		t.Fatalf("%v after asking stores %v", err, f.Asked)
	}
}

// A command with keys in several ranges is refused before it is sent.
func TestRouterRefusesSeveralRanges(t *testing.T) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "m", 2, 1), routetest.Range(3, "m", "", 2, 2)}}
	f.Run = func(proto.StoreID, *mvcc.Command) error { return nil }
	r := testRouter(f)
	_, err := r.Send(t.Context(), to("a", put(), "a", "z"))
	if !errors.Is(err, mvcc.ErrMultiRange) {
		t.Errorf("got %v", err)
	}
	if len(f.Asked) > 0 {
		t.Error("something was sent")
	}
}

// queueRanges answers all commands except those on the key "slow", which wait in its queue.
type queueRanges struct{ *routetest.Ranges }

func (q queueRanges) Execute(
	ctx context.Context, s proto.StoreID, req *mvcc.Command,
) (*mvcc.Response, error) {
	if string(req.Message.(*vipkvpb.PutRequest).GetKey()) == "slow" {
		q.Lock()
		q.Asked = append(q.Asked, s)
		q.Unlock()
		<-ctx.Done()
		return nil, rpcerr.Ambiguous("the caller left")
	}
	return q.Ranges.Execute(ctx, s, req)
}

// A router keeps a leader that answers some commands while others wait longer than an attempt. Otherwise a queue of
// one second would stop all commands of the range.
func TestBusyLeaderIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 2)}}
		f.Run = func(proto.StoreID, *mvcc.Command) error { return nil }
		cfg := DefaultConfig()
		cfg.Ranges = queueRanges{f}
		r := New(cfg)
		var slow sync.WaitGroup
		for range 10 {
			slow.Go(func() {
				req := put()
				req.Message.(*vipkvpb.PutRequest).Key = []byte("slow")
				_, err := r.Send(t.Context(), to("slow", req))
				var unknown *rpcerr.AmbiguousError
				if !errors.As(err, &unknown) {
					t.Errorf("a command that got no answer: %v", err)
				}
			})
		}
		for range 110 {
			if _, err := r.Send(t.Context(), to("k", put())); err != nil {
				t.Error(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		slow.Wait()
		for _, s := range f.Asked {
			if s != 2 {
				t.Fatalf("store %d was asked, too", s)
			}
		}
		if f.Lookups != 1 {
			t.Errorf("the range was looked up %d times", f.Lookups)
		}
	})
}

// Lookups keep naming a former leader, and no store gives a hint.
func TestRouterDoesNotSkipTheFirstReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "", "", 1, 2)}}
		f.Run = func(s proto.StoreID, _ *mvcc.Command) error {
			if s == 1 {
				return nil
			}
			return notLeader(0)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := testRouter(f).Send(ctx, to("k", put())); err != nil || len(f.Asked) != 2 {
			t.Errorf("%d attempts, want 2: %v", len(f.Asked), err)
		}
	})
}
