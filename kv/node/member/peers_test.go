package member

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
)

// failOnceEngine is an empty engine whose first commit fails.
type failOnceEngine struct {
	engine.Engine
	commits int
}

func (e *failOnceEngine) Get([]byte) ([]byte, error) { return nil, storage.ErrNotFound }

func (e *failOnceEngine) Commit(*storage.Batch, bool) error {
	if e.commits++; e.commits == 1 {
		return errors.New("injected")
	}
	return nil
}

func TestAddressBookIsSavedAfterAFailedWrite(t *testing.T) {
	e := &failOnceEngine{}
	p, err := OpenPeers(e)
	if err != nil {
		t.Fatal(err)
	}
	answer := &internalpb.LookupResponse{Nodes: []*internalpb.NodeInfo{{NodeId: 1, PeerAddress: "a"}}}
	for i, want := range []int{1, 2, 2} {
		if err := p.Update(answer); (err != nil) != (i == 0) || e.commits != want {
			t.Fatalf("update %d: %d commits, want %d; error %v", i, e.commits, want, err)
		}
	}
}

// A driver that has lost its leadership may not know a member that has joined and was removed since.
func TestRemovedMemberStaysRemovedAfterAStaleAnswer(t *testing.T) {
	p, err := OpenPeers(&failOnceEngine{commits: 1})
	if err != nil {
		t.Fatal(err)
	}
	nodes := []*internalpb.NodeInfo{{NodeId: 1, PeerAddress: "a"}}
	states := []*internalpb.MemberState{{NodeId: 1}, {NodeId: 2, Removed: true}}
	for _, members := range [][]*internalpb.MemberState{states, states[:1]} {
		err := p.Update(&internalpb.HeartbeatResponse{Nodes: nodes, Members: members})
		if err != nil || !p.State(2).GetRemoved() {
			t.Fatalf("after an answer with %d members: state %v, error %v", len(members), p.State(2), err)
		}
	}
}
