package replica

import (
	"go.etcd.io/raft/v3/raftpb"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file keeps RangeState.OwnRetention. Until the gate version.Expiry is open, it is always POSSIBLE, which is not
// encoded. So a replica that ignores WriteCommand.Retains has the same state.

// noteRetention is called for each accepted write.
func (r *replica) noteRetention(w *internalpb.WriteCommand) {
	if w.Retains {
		r.state.OwnRetention = internalpb.OwnRetention_OWN_RETENTION_POSSIBLE
	}
}

// applyOwnRetention advances the state by one step. So the result of a search has no effect if a write has set a retention
// since the search began.
func (r *replica) applyOwnRetention(e *raftpb.Entry, cmd *internalpb.Command, next internalpb.OwnRetention) Verdict {
	verdict := r.checkEpochAndTerm(e, cmd)
	if verdict == Applied && next == r.state.OwnRetention+1 {
		r.state.OwnRetention = next
	}
	return verdict
}
