package placement

import (
	"context"
	"errors"
	"strings"
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A member could lock another node out, with a heartbeat that named its own node and the other's store.
func TestHeartbeatForStoreOfOtherNode(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	c.join(3)
	_, err := c.driver.Heartbeat(t.Context(), &internalpb.HeartbeatRequest{
		Store: &internalpb.StoreInfo{NodeId: 3, StoreId: 2, BootEpoch: 99, Issue: 2}})
	if issue := c.driver.mu.act.member(2).rec.Issue; err == nil || issue != 1 {
		t.Errorf("node 2 has certificate number %d: %v", issue, err)
	}
}

// A heartbeat could give a node addresses of any size, which every heartbeat response then carried.
func TestHugeAddressInHeartbeat(t *testing.T) {
	c := newCluster(t)
	_, err := c.driver.Heartbeat(t.Context(), &internalpb.HeartbeatRequest{
		Store: &internalpb.StoreInfo{NodeId: 1, StoreId: 1, BootEpoch: 1},
		Node:  &internalpb.NodeInfo{NodeId: 1, HttpAddress: strings.Repeat("a", nodeInfoMax)}})
	if size := len(c.driver.Membership().Nodes[0].HttpAddress); err != nil || size > 0 {
		t.Errorf("an address of %d bytes: %v", size, err)
	}
}

// Right after a pause of the driver, a running node could be removed, or lose its certificate.
func TestPauseMakesNodeSeemStopped(t *testing.T) {
	c := newCluster(t)
	c.join(2)
	c.second(1, 2)
	c.clock.add(2500)
	_, err := c.driver.Remove(t.Context(), 2)
	if err == nil || !strings.Contains(err.Error(), "is running") {
		t.Errorf("remove: %v", err)
	}
	c.clock.add(2500)
	req := &internalpb.JoinRequest{Node: address(2), PublicKey: []byte("new")}
	req.Node.NodeId = 2
	if _, err := c.driver.Join(t.Context(), req); err == nil {
		t.Error("a running node got a new certificate")
	}
}

// lostAnswers is a State whose next save takes effect and fails, if lose is true.
type lostAnswers struct {
	State
	lose bool
}

func (s *lostAnswers) Save(ctx context.Context, term uint64, puts []KV, deletes [][]byte) error {
	err := s.State.Save(ctx, term, puts, deletes)
	if s.lose {
		s.lose, err = false, errors.New("the outcome is unknown")
	}
	return err
}

// A Join with an unknown outcome could remove a member, or revoke its certificate, at a later failover.
func TestFailedJoinRemovesMemberLater(t *testing.T) {
	for _, nodeID := range []uint64{0, 2} { // a new node, or node 2 with a new key
		c := newCluster(t)
		state := &lostAnswers{State: c.state}
		c.driver = active(t, state, c.clock, 2)
		c.join(2)
		state.lose = true
		req := &internalpb.JoinRequest{Node: address(2), PublicKey: []byte("new")}
		req.Node.NodeId = nodeID
		if _, err := c.driver.Join(t.Context(), req); err == nil || state.lose {
			t.Fatalf("the join did not fail in its save: %v", err)
		}
		if err := c.driver.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if rec := active(t, state, c.clock, 3).mu.act.member(2).rec; rec.Removed || rec.Issue != 1 {
			t.Errorf("node 2 after the failover: %v", rec)
		}
	}
}
