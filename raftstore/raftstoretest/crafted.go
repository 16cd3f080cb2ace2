package raftstoretest

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// WriteReplica adds a replica to b whose log has the commands, as entries of the term that are not known to be
// committed. It sets the applied index and term in state.
func WriteReplica(b *storage.Batch, state *internalpb.RangeState, term uint64, commands ...*internalpb.Command) (err error) {
	encode := func(m gproto.Message) []byte {
		encoded, encodeErr := gproto.Marshal(m)
		err = errors.Join(err, encodeErr)
		return encoded
	}
	id := proto.RangeID(state.Desc.RangeId)
	state.AppliedIndex, state.AppliedTerm = replica.InitialIndex, replica.InitialTerm
	b.Set(keys.Local(id, keys.KindApplied), encode(state))
	b.Set(keys.Local(id, keys.KindTruncated),
		encode(&internalpb.TruncatedState{Index: state.AppliedIndex, Term: state.AppliedTerm}))
	for i, cmd := range commands {
		cmd = gproto.CloneOf(cmd)
		cmd.EvalTerm = term
		e := &raftpb.Entry{Term: &term, Index: new(state.AppliedIndex + 1 + uint64(i)), Data: encode(cmd)}
		if cmd.GetChangeReplicas() != nil {
			e.Type, e.Data = raftpb.EntryConfChangeV2.Enum(), encode(&raftpb.ConfChangeV2{Context: e.Data})
		}
		b.Set(keys.LogEntry(id, e.GetIndex()), encode(e))
	}
	return err
}
