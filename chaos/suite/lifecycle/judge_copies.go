package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// original is the tenant and the moment from which a copy is made.
type original struct {
	tenant *tenant
	at     uint64
	// redacted reports whether the copy must have a record's redaction, although that came after the moment.
	redacted func(recordID) bool
}

// source is an open backup or tenant, with what the model expects of it.
type source struct {
	*restore.Source
	original
}

// judgeCopy compares a copy, read at a timestamp, with its original. The two are equal, except that the copy
//   - has new epochs, and new versions of the keys that expire,
//   - lacks the keys that have expired since,
//   - has the later redactions that it must have, and may have others that have happened in some tenant,
//   - need not know when a stream without records got its last one.
func (s *sequence) judgeCopy(got state, readAt uint64, of original) {
	want := of.tenant.at(of.at).clone()
	for key, it := range want.keys {
		if it.expiresMs != 0 {
			it.version = got.keys[key].version
			want.keys[key] = it
		}
	}
	for _, name := range want.streamNames() {
		st, copied := want.streams[name], got.streams[name]
		if copied.epoch == st.epoch {
			s.failf("the copy of %s has the epoch of the original", name)
		}
		if st.epoch, st.records = copied.epoch, slices.Clone(st.readable()); len(st.records) == 0 {
			st.lastVersion = copied.lastVersion
		}
		for i, r := range st.records {
			var in record
			if i < len(copied.records) {
				in = copied.records[i]
			}
			id := r.id(name)
			redactedSomewhere := func(t *tenant) bool { return t.redactions[id] != 0 }
			if r.state != client.RecordRedacted &&
				(of.redacted(id) || in.state == client.RecordRedacted && slices.ContainsFunc(s.tenants, redactedSomewhere)) {
				st.records[i].body, st.records[i].state, st.records[i].version = "", client.RecordRedacted, in.version
			}
		}
		want.streams[name] = st
	}
	equalLists(s, fmt.Sprintf("the copy of %v at %d", of.tenant, of.at), got.lines(readAt), want.lines(readAt))
}

// judgeSource reads all of a source, and judges it as a copy.
func (s *sequence) judgeSource(from source) {
	got := sink{newState()}
	s.must(from.Copy(s.ctx, got))
	equal(s, "whether the tenant was suspended", from.Suspended(), from.tenant.at(from.at).phase == suspended)
	s.judgeCopy(got.state, from.at, from.original)
}

// sink is a restore.Sink that fills a state.
type sink struct{ state }

func (k sink) Key(it *vipkvpb.Item) error {
	k.keys[string(it.Key)] = item{string(it.Value), it.Version, it.ExpiresMs}
	return nil
}

func (k sink) Record(name []byte, r *vipkvpb.Record) error {
	st := k.streams[string(name)]
	st.records = append(st.records, record{r.Seq, r.ClientId, string(r.Body), client.RecordState(r.State), r.Version,
		millis(cmp.Or(r.AppendedVersion, r.Version))})
	k.streams[string(name)] = st
	return nil
}

func (k sink) Head(name []byte, h *vipkvpb.HeadResponse) error {
	st := k.streams[string(name)]
	st.head = head{"", h.FloorSeq, h.LastSeq, h.LastVersion, time.Duration(h.KeepMs) * time.Millisecond, h.KeepSet}
	if k.streams[string(name)] = st; uint64(len(st.records)) != st.last+1-st.floor {
		return fmt.Errorf("stream %s has %d records, but its head says %v", name, len(st.records), st.head)
	}
	return nil
}
