package replica

import "go.etcd.io/raft/v3/raftpb"

// takeOver describes a MsgTimeoutNow, with which a leader completes a transfer.
type takeOver struct {
	from, term uint64
	until      int // the tick from which the leader may soon give up
}

// repeatTakeOver passes the leader's request to raft again. Raft ignores it until this replica has applied all changes of members,
// and the leader would then refuse writes for a whole election timeout. This is as safe as a message that the network repeats.
func (r *replica) repeatTakeOver() {
	if t := r.takeOver; r.ticks <= t.until && t.term == r.currentTerm() {
		_ = r.node.Step(&raftpb.Message{ // never fails for this type
			Type: raftpb.MsgTimeoutNow.Enum(), From: new(t.from), To: new(uint64(r.replicaID)), Term: new(t.term)})
	}
}
