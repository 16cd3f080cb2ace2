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
			&vipkvpb.ReplicaInfo{StoreId: n * 10, Role: vipkvpb.ReplicaRole_REPLICA_ROLE_VOTER, Match: 5000, Live: true})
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
	unheard := voters(10, 1, 2, 3)
	unheard.Replicas[2].Live = false
	type ranges = []*vipkvpb.RangeInfo
	for name, c := range map[string]struct {
		ranges ranges
		want   stopcheck.Answer
	}{
		"not needed": {ranges{voters(5, 1, 2, 3)}, stopcheck.Answer{}},
		"a voter is down": {ranges{voters(4, 2, 3, 4), voters(5, 1, 2, 3), learner, lagging, voters(7, 1, 2, 4)},
			stopcheck.Answer{Needed: 2, Range: 7, Down: []uint64{4}}},
		"a voter is behind":   {ranges{voters(5, 1, 2, 3), lagging}, stopcheck.Answer{Needed: 1, Range: 8, Behind: []uint64{2}}},
		"a voter is unheard":  {ranges{unheard}, stopcheck.Answer{Needed: 1, Range: 10, Unreached: []uint64{3}}},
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

// An older placement driver counts a voter that its leader does not hear, and says that no range needs the node.
func TestUnreachedVoterDoesNotCountUnderAnOlderDriver(t *testing.T) {
	unheard := voters(6, 1, 2, 3)
	unheard.Replicas[1].Live = false
	for name, c := range map[string]struct {
		last  *vipkvpb.RangeInfo
		amend func(n []*vipkvpb.Node)
		want  stopcheck.Answer
	}{
		"unheard": {unheard, func([]*vipkvpb.Node) {}, stopcheck.Answer{Needed: 1, Range: 6, Unreached: []uint64{2}}},
		"cut": {voters(6, 1, 2, 3), func(n []*vipkvpb.Node) { n[1].Unreached = []uint64{3} },
			stopcheck.Answer{Needed: 2, Range: 5, Unreached: []uint64{3}}},
		"cut from the node itself": {voters(6, 1, 2, 3), func(n []*vipkvpb.Node) { n[1].Unreached = []uint64{1} }, stopcheck.Answer{}},
		"stopping": {voters(6, 1, 2, 3), func(n []*vipkvpb.Node) { n[2].Stopping = true },
			stopcheck.Answer{Needed: 2, Range: 5, Down: []uint64{3}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			list := nodes(0, live, live, live)
			c.amend(list)
			old := cluster{func() []*vipkvpb.Node { return list }, []*vipkvpb.RangeInfo{voters(5, 1, 2, 3), c.last}}
			if got, err := stopcheck.Check(t.Context(), old, 1, time.Minute); err != nil || !reflect.DeepEqual(got, c.want) {
				t.Errorf("%s: %+v, %v; want %+v", name, got, err, c.want)
			}
		})
	}
}

func TestFindsANodeByItsAddress(t *testing.T) {
	var list []*vipkvpb.Node
	for i, host := range []string{"db-0.nodes.svc", "db-1.nodes.svc", "db-10.nodes.svc", "db-0.nodes.svc", "10.0.0.1", "[::1]", "db-1.other"} {
		list = append(list, &vipkvpb.Node{Id: uint64(i + 1), ClientAddress: host + ":7400", PeerAddress: host + ":7401"})
	}
	for name, want := range map[string]uint64{
		"db-0": 4, "DB-10": 3, "db-1.nodes": 2, "db-1.nodes.svc:7401": 2, "db-10:7400": 3, "10.0.0.1": 5, "::1": 6, "[::1]:7400": 6,
		"db": 0, "db-0:7409": 0, "10.0": 0, "": 0, ":7400": 0,
	} {
		if got, err := stopcheck.Find(list, name); got != want || errors.Is(err, stopcheck.ErrNoSuchNode) != (want == 0) {
			t.Errorf("%q: node %d, %v; want %d", name, got, err, want)
		}
	}
	if _, err := stopcheck.Find(list, "db-1"); !errors.Is(err, stopcheck.ErrAmbiguous) {
		t.Errorf("a name of two hosts: %v", err)
	}
}
