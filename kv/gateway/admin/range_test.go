package admin

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// steps answers each attempt in turn; the last answer stays.
type steps struct {
	*routetest.Ranges
	answers []error
	stores  []proto.StoreID
	last    *internalpb.AdminRangeRequest
	states  []*internalpb.StoreStatus // for View
}

func (s *steps) Step(_ context.Context, store proto.StoreID, req *internalpb.AdminRangeRequest) (
	*internalpb.AdminRangeResponse, error) {
	s.stores, s.last = append(s.stores, store), req
	err := s.answers[min(len(s.stores), len(s.answers))-1]
	if err != nil {
		return nil, err
	}
	d := &internalpb.Descriptor{RangeId: 2, Start: []byte("a"), End: []byte("m")}
	return &internalpb.AdminRangeResponse{Desc: d}, nil
}

func (s *steps) View(context.Context) (*internalpb.ClusterViewResponse, error) {
	d := routetest.Range(2, "a", "z", 1, 1).Desc
	d.Replicas[2].Role = internalpb.ReplicaRole_LEARNER
	return &internalpb.ClusterViewResponse{Stores: s.states, Ranges: []*internalpb.RangeStatus{
		{Range: &internalpb.RangeHeartbeat{Desc: d}, LeaderStore: 1}}}, nil
}

func (s *steps) PingAll(context.Context) []*internalpb.StoreStatus { return nil }

func (s *steps) CorrectClock(context.Context, *vipkvpb.CorrectClockRequest) (*vipkvpb.CorrectClockResponse, error) {
	return nil, errors.New("no step corrects the clock")
}

func (s *steps) RemoveNode(
	context.Context, *vipkvpb.RemoveNodeRequest,
) (*vipkvpb.RemoveNodeResponse, error) {
	return nil, errors.New("no step removes a node")
}

func (s *steps) DrainNode(
	context.Context, *vipkvpb.DrainNodeRequest,
) (*vipkvpb.DrainNodeResponse, error) {
	return nil, errors.New("no step drains a node")
}

func stepAdmin(answers ...error) (*Admin, *steps) {
	f := &routetest.Ranges{Locations: []*internalpb.RangeLocation{routetest.Range(2, "a", "z", 1, 1)}}
	s := &steps{Ranges: f, answers: answers}
	return &Admin{Cluster: s, Steps: s}, s
}

func movedTo(store uint64) error {
	return &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: 2, LeaderStore: store}}
}

// A step follows the leader, and ends with an error that a retry would not change.
func TestStepFollowsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, s := stepAdmin(movedTo(3), rpcerr.Throttled("busy", 0), nil)
		res, err := a.SplitRange(t.Context(), &vipkvpb.SplitRangeRequest{Key: []byte("k")})
		if err != nil || string(res.Key) != "m" || res.RangeId != 2 {
			t.Fatalf("%v %v", res, err)
		}
		if len(s.stores) != 3 || s.stores[0] != 1 || s.stores[1] != 3 || string(s.last.GetSplit().Key) != "k" {
			t.Errorf("asked %v for %v", s.stores, s.last)
		}
		refused := status.Error(codes.FailedPrecondition, "no")
		a, s = stepAdmin(refused)
		if _, err := a.SplitRange(t.Context(), &vipkvpb.SplitRangeRequest{Key: []byte("k")}); !errors.Is(err, refused) ||
			len(s.stores) != 1 {
			t.Errorf("%v after %v", err, s.stores)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*stepRetryPause)
		defer cancel()
		a, _ = stepAdmin(movedTo(0))
		begin := time.Now()
		if _, err := a.SplitRange(ctx, &vipkvpb.SplitRangeRequest{Key: []byte("k")}); err == nil ||
			time.Since(begin) > 3*stepRetryPause {
			t.Errorf("%v after %v", err, time.Since(begin))
		}
		// If a range already begins at the key, the split succeeds without a change.
		a, _ = stepAdmin(nil)
		if res, err := a.SplitRange(t.Context(), &vipkvpb.SplitRangeRequest{Key: []byte("a")}); err != nil ||
			string(res.Key) != "a" || res.RangeId != 0 {
			t.Errorf("%v %v", res, err)
		}
	})
}

// A split waits for a new range that has not reported to the placement driver yet.
func TestSplitWaitsForARangeJustMade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, s := stepAdmin(nil)
		whole := s.Locations
		s.Locations = []*internalpb.RangeLocation{routetest.Range(3, "x", "z", 1, 1)}
		later := time.AfterFunc(2*stepRetryPause, func() {
			s.Lock()
			defer s.Unlock()
			s.Locations = whole
		})
		defer later.Stop()
		if _, err := a.SplitRange(t.Context(), &vipkvpb.SplitRangeRequest{Key: []byte("k")}); err != nil ||
			s.last.RangeId != 2 {
			t.Errorf("%v for %v", err, s.last)
		}
	})
}

// A split was refused as "an empty step" when its range had moved to another leader and was then, for a moment, not
// known to the placement driver.
func TestSplitOfARangeThatIsNotKnownForAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, s := stepAdmin(movedTo(3), nil)
		whole := s.Locations
		for after, known := range map[time.Duration][]*internalpb.RangeLocation{
			stepRetryPause / 2:     {routetest.Range(3, "x", "z", 1, 1)},
			5 * stepRetryPause / 2: whole,
		} {
			time.AfterFunc(after, func() {
				s.Lock()
				defer s.Unlock()
				s.Locations = known
			})
		}
		if _, err := a.SplitRange(t.Context(), &vipkvpb.SplitRangeRequest{Key: []byte("k")}); err != nil ||
			string(s.last.GetSplit().GetKey()) != "k" {
			t.Errorf("%v for %v", err, s.last)
		}
	})
}

func TestTransferLeaderChecksTheStore(t *testing.T) {
	a, s := stepAdmin(nil)
	if _, err := a.TransferLeader(t.Context(), &vipkvpb.TransferLeaderRequest{RangeId: 2, StoreId: 2}); err != nil {
		t.Fatal(err)
	}
	if s.last.GetTransfer().GetToReplica() != 2 || s.stores[0] != 1 {
		t.Errorf("asked store %v for %v", s.stores, s.last)
	}
	for _, bad := range []struct {
		rng, store uint64
		want       codes.Code
	}{{3, 1, codes.NotFound}, {2, 4, codes.FailedPrecondition}, {2, 3, codes.FailedPrecondition}} {
		_, err := a.TransferLeader(t.Context(), &vipkvpb.TransferLeaderRequest{RangeId: bad.rng, StoreId: bad.store})
		if status.Code(err) != bad.want {
			t.Errorf("range %d to store %d: %v", bad.rng, bad.store, err)
		}
	}
}

// A transfer to a dead node ran until its timeout, and ended with an unknown outcome.
func TestTransferToADeadNodeIsRefused(t *testing.T) {
	for state, want := range map[vipkvpb.NodeState]codes.Code{
		vipkvpb.NodeState_NODE_STATE_LIVE:        codes.OK,
		vipkvpb.NodeState_NODE_STATE_UNKNOWN:     codes.OK,
		vipkvpb.NodeState_NODE_STATE_UNREACHABLE: codes.FailedPrecondition,
		vipkvpb.NodeState_NODE_STATE_LOST:        codes.FailedPrecondition,
	} {
		a, s := stepAdmin(nil)
		s.states = []*internalpb.StoreStatus{
			{Store: &internalpb.StoreInfo{StoreId: 2}, State: state},
			{Store: &internalpb.StoreInfo{StoreId: 3}, State: vipkvpb.NodeState_NODE_STATE_LOST}}
		_, err := a.TransferLeader(t.Context(), &vipkvpb.TransferLeaderRequest{RangeId: 2, StoreId: 2})
		if status.Code(err) != want || (s.last != nil) != (want == codes.OK) {
			t.Errorf("%v: %v after the step %v", state, err, s.last)
		}
	}
}

// splitTwice is a cluster in which the order of the ranges' ids differs from that of their keys.
type splitTwice struct{ Cluster }

func (splitTwice) ViewPart(context.Context, *internalpb.ClusterViewRequest) (*internalpb.ClusterViewResponse, error) {
	v := &internalpb.ClusterViewResponse{}
	for i, start := range []string{"", "a", "t", "m"} {
		d := &internalpb.Descriptor{RangeId: uint64(i + 1), Start: []byte(start), Epoch: &internalpb.Epoch{}}
		v.Ranges = append(v.Ranges, &internalpb.RangeStatus{Range: &internalpb.RangeHeartbeat{Desc: d}})
	}
	return v, nil
}

func TestPagesOfRangesMissNone(t *testing.T) {
	a, req := &Admin{Cluster: splitTwice{}}, &vipkvpb.ListRangesRequest{Limit: 1}
	var ids []uint64
	for more := true; more; more = len(req.After) > 0 {
		page, err := a.ListRanges(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		ids, req.After = append(ids, page.Ranges[0].Id), page.Next
	}
	if !slices.Equal(ids, []uint64{1, 2, 4, 3}) {
		t.Errorf("got the ranges %v", ids)
	}
}

func (s *steps) ViewPart(ctx context.Context, _ *internalpb.ClusterViewRequest) (*internalpb.ClusterViewResponse, error) {
	return s.View(ctx)
}

func TestTransferEndsOnlyWhenTheStoreLeads(t *testing.T) {
	for name, c := range map[string]struct {
		answers []error
		asked   []proto.StoreID
		want    codes.Code
	}{
		"it wins":                {[]error{nil}, []proto.StoreID{1, 2}, codes.OK},
		"it wins late":           {[]error{nil, movedTo(0), nil}, []proto.StoreID{1, 2, 2}, codes.OK},
		"a third one wins first": {[]error{nil, movedTo(3), nil}, []proto.StoreID{1, 2, 3, 2}, codes.OK},
		"it never wins": {[]error{nil, movedTo(3), nil, movedTo(1), nil, movedTo(3)}, []proto.StoreID{1, 2, 3, 2, 1, 2},
			codes.FailedPrecondition},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, s := stepAdmin(c.answers...)
			_, err := a.TransferLeader(t.Context(), &vipkvpb.TransferLeaderRequest{RangeId: 2, StoreId: 2})
			if status.Code(err) != c.want || !slices.Equal(s.stores, c.asked) {
				t.Errorf("%s: %v after asking the stores %v", name, err, s.stores)
			}
		})
	}
}
