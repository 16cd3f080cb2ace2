package replica

import (
	"bytes"
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A range's journal (keys.JournalSpan) is replicated like its data, but RangeState.Bytes does not count it; the store measures it.
// A replica that has yielded keys stores an entry whole if it holds the anchor, because the entry stays with that side of the split.

// holds reports whether the replica has not yielded a key of its range.
func (r *replica) holds(key []byte) bool { return keys.Within(key, nil, r.state.HeldEnd) }

// journalWrite adds the entry of an accepted write, if it has one, to the ApplyStep.
func (r *replica) journalWrite(w *internalpb.WriteCommand) {
	if w.JournalAt == 0 {
		return
	}
	if anchor := keys.Anchor(proto.TenantID(w.Tenant), r.state.Desc.Start); r.holds(anchor) {
		r.c.eff.Apply.Batch.Set(keys.Journal(anchor, proto.Timestamp(w.JournalAt)), w.Batch)
	}
}

// applyJournal adds an encoded batch over the journal to the ApplyStep, or rejects all of it.
func (r *replica) applyJournal(e *raftpb.Entry, cmd *internalpb.Command, encoded []byte) (Verdict, string) {
	if verdict := r.checkEpochAndTerm(e, cmd); verdict != Applied {
		return verdict, ""
	}
	batch, err := storage.Decode(encoded)
	if err == nil {
		err = r.checkAnchors(&batch)
	}
	if err != nil {
		return Refused, err.Error()
	}
	for op := range batch.Ops {
		if anchor, _, _ := keys.ParseJournal(op.Key); r.holds(anchor) {
			r.c.eff.Apply.Batch.Add(op)
		}
	}
	return Applied, ""
}

// checkAnchors returns an error unless each operation in b concerns one anchor in the range's span.
func (r *replica) checkAnchors(b *storage.Batch) error {
	for op := range b.Ops {
		anchor, _, err := keys.ParseJournal(op.Key)
		last := anchor
		if err == nil && op.Kind == storage.OpDeleteRange {
			last, _, err = keys.ParseJournal(op.Value)
		}
		if err != nil {
			return err
		}
		if !bytes.Equal(anchor, last) || !keys.Within(anchor, r.state.Desc.Start, r.state.Desc.End) {
			return errors.New("a change of the journal must stay at one anchor within the range")
		}
	}
	return nil
}

// deleteHeld adds the deletion of a replica's data and journal to b.
func deleteHeld(b *storage.Batch, s *internalpb.RangeState) {
	for lower, upper := range keys.EngineSpans(HeldSpan(s)) {
		b.DeleteRange(lower, upper)
	}
}
