package stopcheck_test

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/operate/stopcheck"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	live        = vipkvpb.NodeState_NODE_STATE_LIVE
	unreachable = vipkvpb.NodeState_NODE_STATE_UNREACHABLE
)

// cluster lists its ranges one to a page. Node n has store 10n.
type cluster struct {
	nodes  func() []*vipkvpb.Node
	ranges []*vipkvpb.RangeInfo
}

func (c cluster) ListNodes(context.Context) ([]*vipkvpb.Node, error) { return c.nodes(), nil }

func (c cluster) ListRanges(_ context.Context, after []byte, _ int) ([]*vipkvpb.RangeInfo, []byte, error) {
	i := len(after)
	if i == len(c.ranges)-1 {
		return c.ranges[i:], nil, nil
	}
	return c.ranges[i : i+1], make([]byte, i+1), nil
}

// nodes returns a node for each state. Node 1 is needed by the given number of ranges.
func nodes(needed uint32, states ...vipkvpb.NodeState) (out []*vipkvpb.Node) {
	for i, s := range states {
		out = append(out, &vipkvpb.Node{Id: uint64(i + 1), StoreId: uint64(i+1) * 10, State: s})
	}
	out[0].Needed = needed
	return out
}

func voters(id uint64, nodes ...uint64) *vipkvpb.RangeInfo {
	r := &vipkvpb.RangeInfo{Id: id, Applied: 5000}
	for _, n := range nodes {
		r.Replicas = append(r.Replicas,
			&vipkvpb.ReplicaInfo{StoreId: n * 10, Role: vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER, Match: 5000})
	}
	return r
}

func TestNamesARangeThatNeedsTheNode(t *testing.T) {
	lagging := voters(8, 1, 2, 3)
	lagging.Replicas[1].Match = 10
	joint := voters(9, 1, 2, 3, 4)
	joint.Replicas[2].Role = vipkvpb.ReplicaRole_REPLICA_ROLE_INCOMING
	joint.Replicas[3].Role = vipkvpb.ReplicaRole_REPLICA_ROLE_OUTGOING
	learner := voters(6, 1, 2, 3, 4)
	learner.Replicas[0].Role = vipkvpb.ReplicaRole_REPLICA_ROLE_LEARNER
	type ranges = []*vipkvpb.RangeInfo
	for name, c := range map[string]struct {
		ranges ranges
		want   stopcheck.Answer
	}{
		"not needed": {ranges{voters(5, 1, 2, 3)}, stopcheck.Answer{}},
		"a voter is down": {ranges{voters(4, 2, 3, 4), voters(5, 1, 2, 3), learner, lagging, voters(7, 1, 2, 4)},
			stopcheck.Answer{Needed: 2, Range: 7, Down: []uint64{4}}},
		"a voter is behind":   {ranges{voters(5, 1, 2, 3), lagging}, stopcheck.Answer{Needed: 1, Range: 8, Behind: []uint64{2}}},
		"joint configuration": {ranges{joint}, stopcheck.Answer{Needed: 1, Range: 9, Down: []uint64{4}}},
		"the only voter":      {ranges{voters(5, 1)}, stopcheck.Answer{Needed: 1, Range: 5}},
		"one of two voters":   {ranges{voters(5, 1, 2)}, stopcheck.Answer{Needed: 1, Range: 5}},
		"no range shows it":   {ranges{voters(5, 1, 2, 3)}, stopcheck.Answer{Needed: 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			list := func() []*vipkvpb.Node { return nodes(c.want.Needed, live, live, live, unreachable) }
			got, err := stopcheck.Check(t.Context(), cluster{list, c.ranges}, 1, time.Minute)
			if err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s: %+v, %v; want %+v", name, got, err, c.want)
			}
		})
	}
}

// The driver calls node 3 live for two seconds after its last heartbeat, and until then no range needs node 1.
func TestANodeThatHasJustStoppedDoesNotCountAsLive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := time.Now()
		c := cluster{ranges: []*vipkvpb.RangeInfo{voters(5, 1, 2, 3)}, nodes: func() []*vipkvpb.Node {
			if time.Since(stopped) > 2*time.Second {
				return nodes(1, live, live, unreachable)
			}
			list := nodes(0, live, live, live)
			list[2].LastHeartbeatMsAgo = time.Since(stopped).Milliseconds()
			return list
		}}
		if _, err := stopcheck.Check(t.Context(), c, 1, time.Second); !errors.Is(err, stopcheck.ErrUndecided) {
			t.Errorf("after a second: %v", err)
		}
		if got, err := stopcheck.Check(t.Context(), c, 1, time.Minute); err != nil || got.Range != 5 {
			t.Errorf("%+v, %v", got, err)
		}
		if _, err := stopcheck.Check(t.Context(), c, 4, time.Minute); !errors.Is(err, stopcheck.ErrNoSuchNode) {
			t.Errorf("node 4: %v", err)
		}
	})
}
