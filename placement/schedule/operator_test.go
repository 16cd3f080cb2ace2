package schedule

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The range enters and leaves the joint configuration between two reports. The removed voter is then a learner.
func TestUnseenJointStateDoesNotCancel(t *testing.T) {
	from := &internalpb.Replica{StoreId: 1, ReplicaId: 1, Role: internalpb.ReplicaRole_VOTER}
	to := &internalpb.Replica{StoreId: 2, ReplicaId: 2, Role: internalpb.ReplicaRole_LEARNER}
	r := &Range{Desc: &internalpb.Descriptor{Epoch: &internalpb.Epoch{},
		Replicas: []*internalpb.Replica{from, to}}}
	o := newOperator(r, MoveReplica, "",
		step{action: enterJoint, promote: []proto.StoreID{2}, remove: []uint64{1}}, step{action: leaveJoint})
	from.Role, to.Role = to.Role, from.Role
	r.Desc.Epoch.Conf += 2
	if finished, cancel := o.advance(r, 1); !finished {
		t.Errorf("the operator is not finished: %q", cancel)
	}
}

// The only voter of the new half is on a store whose decommission began after the range had entered the joint configuration.
func TestJointStateIsLeftThroughADrainingStore(t *testing.T) {
	r := &Range{Leader: 1, Applied: 9, Progress: []*internalpb.ReplicaProgress{{ReplicaId: 2, Match: 9, RecentlyActive: true}},
		Desc: &internalpb.Descriptor{Replicas: []*internalpb.Replica{
			{StoreId: 1, ReplicaId: 1, Role: internalpb.ReplicaRole_VOTER_OUTGOING},
			{StoreId: 2, ReplicaId: 2, Role: internalpb.ReplicaRole_VOTER_INCOMING}}}}
	v := newView(&Config{}, &Cluster{Stores: []Store{{ID: 1, State: Live}, {ID: 2, State: Live, Draining: true, Leaving: true}}}, nil)
	if req, blocker := newOperator(r, MoveReplica, "", step{action: leaveJoint}).request(r, v); req.GetTransfer().GetToReplica() != 2 {
		t.Errorf("got %v, %q; want a transfer to replica 2", req, blocker)
	}
}
