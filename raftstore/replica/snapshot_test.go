package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Between SnapshotReceived and the next Ready, raft knows the members of the range, but a new replica has no descriptor
// yet. The worker may tick the core at that moment.
func TestTickBetweenFirstSnapshotAndReady(t *testing.T) {
	for _, role := range []internalpb.ReplicaRole{
		internalpb.ReplicaRole_LEARNER, internalpb.ReplicaRole_VOTER,
	} {
		s := newWorld().addStore(2)
		if err := s.boot(); err != nil {
			t.Fatal(err)
		}
		fromLeader := func(kind raftpb.MessageType) *internalpb.RaftMessage {
			encoded, err := gproto.Marshal(&raftpb.Message{
				Type: kind.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(6))})
			if err != nil {
				t.Fatal(err)
			}
			return &internalpb.RaftMessage{
				RangeId: 2, FromStore: 1, FromReplica: 1, ToStore: 2, ToReplica: 2, Message: encoded}
		}
		c := s.core(2)
		c.Message(fromLeader(raftpb.MsgHeartbeat))
		if len(c.Ready().Log) == 0 { // this write stays in flight
			t.Fatal("the new term is not written")
		}
		state := &internalpb.RangeState{AppliedIndex: 20, AppliedTerm: 6, Desc: &internalpb.Descriptor{
			RangeId: 2, Epoch: &internalpb.Epoch{Version: 1, Conf: 2}, NextReplicaId: 3,
			Replicas: []*internalpb.Replica{{StoreId: 1, ReplicaId: 1}, {StoreId: 2, ReplicaId: 2, Role: role}},
		}}
		header, err := SnapshotHeader(fromLeader(raftpb.MsgSnap), state)
		if err != nil {
			t.Fatal(err)
		}
		c.ReserveSnapshot(1, header, true)
		c.Ready()
		c.SnapshotReceived(1, header.Message)
		c.Message(fromLeader(raftpb.MsgHeartbeat))
		c.Tick()
		if e := c.Ready(); e.Fatal != nil || len(e.Dropped) > 0 {
			t.Errorf("%v: fatal error %v, dropped snapshots %v", role, e.Fatal, e.Dropped)
		}
	}
}
