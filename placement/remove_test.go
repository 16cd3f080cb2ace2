package placement

import (
	"errors"
	"slices"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// refuses fails the test unless the driver refuses to remove the node, with these words in the error.
func (c *cluster) refuses(id proto.NodeID, words string) {
	c.t.Helper()
	_, err := c.driver.Remove(c.t.Context(), id)
	if !errors.Is(err, ErrNotRemovable) || !strings.Contains(err.Error(), words) {
		c.t.Fatalf("remove node %d: %v, want %q", id, err, words)
	}
}

// A replaced node stayed in the cluster's view as a problem forever, and no command could end its membership.
func TestRemovedNodeIsNoProblemAndStaysOut(t *testing.T) {
	c := newCluster(t)
	for n := 2; n <= 3; n++ {
		c.join(n)
	}
	for range 15 {
		c.second(1, 2, 3)
	}
	c.refuses(2, "it is running")
	var invalid *rpcerr.InvalidArgumentError
	if _, err := c.driver.Remove(t.Context(), 9); !errors.As(err, &invalid) {
		t.Fatalf("remove an unknown node: %v", err)
	}
	c.kill(2)
	for range 100 {
		c.second(1, 3)
	}
	c.refuses(2, "replicas of 2 ranges") // only two nodes are live, so its replicas cannot be replaced
	c.join(4)
	for range 15 {
		c.second(1, 3, 4)
	}
	if got := c.voters(1) + ", " + c.voters(2); got != "1 3 4, 1 3 4" {
		t.Fatalf("not replaced: %s", got)
	}
	for range 2 { // removing it again changes nothing
		if info, err := c.driver.Remove(t.Context(), 2); err != nil || info.PeerAddress != "n2:7001" {
			t.Fatalf("remove: %v, %v", info, err)
		}
		c.isGone(2)
	}
	c.driver = active(t, c.state, c.clock, 2) // everything still holds after a failover
	for range 2 {
		c.second(1, 3, 4)
	}
	c.isGone(2)
	_, err := c.driver.Heartbeat(t.Context(), &internalpb.HeartbeatRequest{
		Store: &internalpb.StoreInfo{StoreId: 2, NodeId: 2, BootEpoch: 9},
	})
	if !errors.As(err, &invalid) {
		t.Fatalf("heartbeat of a removed node: %v", err)
	}
	back := address(2)
	back.NodeId = 2
	if _, err := c.driver.Join(t.Context(), &internalpb.JoinRequest{Node: back}); !errors.As(err, &invalid) {
		t.Fatalf("join of a removed node: %v", err)
	}
	if id := c.join(2); id != 5 {
		t.Fatalf("the node joined anew as %d", id)
	}
}

// isGone fails the test unless the node is missing from all views and every node learns that it was removed.
func (c *cluster) isGone(id uint64) {
	c.t.Helper()
	view, err := c.driver.ClusterView(c.t.Context(), nil)
	if err != nil || len(view.Problems) != 0 || slices.ContainsFunc(view.Stores, func(s *internalpb.StoreStatus) bool {
		return s.Node.NodeId == id
	}) {
		c.t.Fatalf("view %v, %v", view, err)
	}
	if slices.Contains(c.driver.Members(), proto.NodeID(id)) {
		c.t.Fatalf("the clock of node %d still counts", id)
	}
	membership := c.heartbeat(1)
	if slices.ContainsFunc(membership.Nodes, func(n *internalpb.NodeInfo) bool { return n.NodeId == id }) {
		c.t.Fatalf("nodes are told an address of node %d", id)
	}
	if !slices.ContainsFunc(membership.Members, func(m *internalpb.MemberState) bool { return m.NodeId == id && m.Removed }) {
		c.t.Fatalf("nodes are not told that node %d was removed: %v", id, membership.Members)
	}
}

// A new driver knows neither which nodes run nor all replicas. Until the nodes have reported, it refuses removals.
func TestNewDriverRemovesNobodyItMayNeed(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	c.second(1)
	c.driver = active(t, c.state, c.clock, 2)
	c.refuses(2, "has just started")
	for range 10 {
		c.second() // no leader reports
	}
	c.refuses(2, "a leader that has reported")
	c.second(1)
	if _, err := c.driver.Remove(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
}

// The halves of a split report one after the other. In between, callers are told to retry, and are not refused.
func TestRemovalWaitsForBothHalvesOfASplit(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	for range 10 {
		c.second(1)
	}
	left, right := gproto.CloneOf(c.ranges[2]), gproto.CloneOf(c.ranges[2])
	middle := append(slices.Clone(left.Desc.Start), 'm')
	left.Desc.End, right.Desc.Start, right.Desc.RangeId = middle, middle, 3
	left.Desc.Epoch.Version++
	right.Desc.Epoch.Version++
	c.ranges[2] = left
	c.second(1)
	if _, err := c.driver.Remove(t.Context(), 2); rpcerr.RetryOf(err) != rpcerr.Later {
		t.Fatalf("right after a split: %v", err)
	}
	for range splitReportMs / 1000 {
		c.second(1)
	}
	c.refuses(2, "a leader that has reported")
	c.ranges[3], c.leader[3] = right, 1
	c.second(1)
	if _, err := c.driver.Remove(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
}

// A save without an answer may have taken effect. The driver keeps the node, so it must write the node's record again.
func TestFailedRemovalLeavesTheNodeAMember(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	for range 10 {
		c.second(1)
	}
	c.state.set(errors.New("no answer"), nil)
	if _, err := c.driver.Remove(t.Context(), 2); err == nil {
		t.Fatal("removed without a record")
	}
	c.state.set(nil, nil)
	gone := &internalpb.NodeRecord{Node: address(2), StoreId: 2, Removed: true}
	gone.Node.NodeId = 2
	kv, err := encodeRecord(nodeKey(2), gone)
	if err != nil {
		t.Fatal(err)
	}
	c.state.data[string(kv.Key)] = kv.Value
	c.second(1, 2)
	c.driver = active(t, c.state, c.clock, 2)
	c.second(1, 2)
}

// A running node is refused another certificate, even right after a failover, before it has sent a heartbeat to the
// new driver. Otherwise the running node would be locked out.
func TestLiveNodeKeepsItsCertificateAfterAFailover(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	for range 10 {
		c.second(1, 2)
	}
	back := address(2)
	back.NodeId = 2
	renew := &internalpb.JoinRequest{Node: back, PublicKey: []byte("another key")}
	if _, err := c.driver.Join(t.Context(), renew); err == nil {
		t.Fatal("a live node gets a new certificate")
	}
	c.driver = active(t, c.state, c.clock, 2)
	if resp, err := c.driver.Join(t.Context(), renew); err == nil {
		t.Errorf("the certificate of a live node was ended by issue %d", resp.Issue)
	}
}

// A node that has just joined keeps its membership when another machine joins with the same address after a failover.
func TestLiveNodeIsNotForgottenAfterAFailover(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	c.heartbeat(2) // it serves; the driver stops before saving that
	c.driver = active(t, c.state, c.clock, 2)
	if _, err := c.driver.Join(t.Context(), &internalpb.JoinRequest{Node: address(2)}); err == nil {
		t.Error("another machine joined under the address of a live node")
	}
	_, err := c.driver.Heartbeat(t.Context(), &internalpb.HeartbeatRequest{
		Store: &internalpb.StoreInfo{StoreId: 2, NodeId: 2, BootEpoch: 1}, Sequence: 99})
	if err != nil {
		t.Errorf("heartbeat of the live node: %v", err)
	}
}
