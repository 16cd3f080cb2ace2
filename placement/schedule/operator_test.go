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
