package main

import (
	"bytes"
	"strings"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestNodeRemoveSaysWhatItDid(t *testing.T) {
	for asJSON, want := range map[bool]string{
		false: "node 3 (n3:7401) has been removed from the cluster\n",
		true:  `"removed":3`,
	} {
		var out bytes.Buffer
		a := &app{out: &out, json: asJSON}
		if err := a.printRemoved(3, "n3:7401"); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("json %t: %v, %q", asJSON, err, out.String())
		}
	}
}

// A node can be stopped when it leads no ranges and no range needs it for its quorum. If a new placement driver has
// not heard from a node yet, its 0 leaders mean nothing.
func TestDrainProgress(t *testing.T) {
	for _, c := range []struct {
		node *vipkvpb.Node
		text string
		done bool
	}{
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE, Leaders: 4}, "leads 4 ranges", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE, Leaders: 1}, "leads 1 range", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE, Needed: 2}, "leads no ranges, but is needed for the quorum of 2 ranges", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LIVE}, "leads no ranges and can be stopped", true},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_UNREACHABLE, LastHeartbeatMsAgo: 300}, "has not reported to the placement driver yet", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_UNKNOWN, LastHeartbeatMsAgo: 9000}, "has not reported to the placement driver yet", false},
		{&vipkvpb.Node{State: vipkvpb.NodeState_NODE_STATE_LOST, LastHeartbeatMsAgo: 90_000}, "is lost and drained", true},
	} {
		if text, done := drainProgress(c.node); text != c.text || done != c.done {
			t.Errorf("%v: %q, %t", c.node, text, done)
		}
	}
}
