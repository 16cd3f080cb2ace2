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
	erasures []erasure // that the copy must have, whenever they came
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
//   - likewise has later erasures, and may have later read cursors and private states,
//   - need not know when a stream without records got its last one, and after an import knows it to the millisecond.
func (s *sequence) judgeCopy(got state, readAt uint64, of original) {
	want := of.tenant.at(of.at).clone()
	for key, it := range want.keys {
		if it.expiresMs != 0 {
			it.version = got.keys[key].version
			want.keys[key] = it
		}
	}
	for _, name := range want.streamNames() {
		s.erasedFrom(want, name, got.streams[name], of.erasures)
		s.judgeCursors(want, name, got.streams[name], of)
		st, copied := want.streams[name], got.streams[name]
		if copied.epoch == st.epoch {
			s.failf("the copy of %s has the epoch of the original", name)
		}
		if st.epoch, st.records = copied.epoch, slices.Clone(st.readable()); len(st.records) == 0 {
			st.lastVersion = copied.lastVersion
		}
		if millis(st.lastVersion) == millis(copied.lastVersion) && of.tenant.imported {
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
				st.records[i] = r.redacted(in.version)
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
		millis(cmp.Or(r.AppendedVersion, r.Version)), r.Sender, r.TimeMs, marksOf(r.Labels.GetItems(), r.Quiet)})
	k.streams[string(name)] = st
	for _, a := range r.Annotations.GetItems() {
		k.annotate(string(name), client.Annotation{Seq: r.Seq, User: a.User, Value: a.Value, Version: a.Version})
	}
	return nil
}

func (k sink) Head(name []byte, h *vipkvpb.HeadResponse) error {
	st := k.streams[string(name)]
	st.head = head{"", h.FloorSeq, h.LastSeq, h.LastVersion, time.Duration(h.KeepMs) * time.Millisecond, h.KeepSet, 0}
	if k.streams[string(name)] = st; uint64(len(st.records)) != st.last+1-st.floor {
		return fmt.Errorf("stream %s has %d records, but its head says %v", name, len(st.records), st.head)
	}
	return nil
}

// judgeRepeatedRedactions checks which records of by were redacted when it replaced t, and adds these to the model. They
// must include those that t has as redacted, or has redacted within its history. The model must not yet have the swap.
func (s *sequence) judgeRepeatedRedactions(t, by *tenant, search *vipkvpb.RedactionSearch) {
	source, err := restore.FromCluster(s.ctx, s.admin, t.name, 0)
	s.must(err)
	defer source.Close()
	got := sink{newState()}
	s.must(source.Copy(s.ctx, got))
	s.judgeRepeatedErasures(t, by, got.state, search)
	var repeated []change
	for _, name := range by.streamNames() {
		former, _ := t.stream(name)
		for _, r := range by.streams[name].readable() {
			id := r.id(name)
			redacted := func(o record) bool { return o.id(name) == id && o.state == client.RecordRedacted }
			if redacted(r) {
				continue
			}
			must := slices.ContainsFunc(former.readable(), redacted) ||
				slices.ContainsFunc(t.changes, func(e event) bool { return e.name == name && redacted(e.record) && e.by > search.CompleteFrom })
			i := slices.IndexFunc(got.streams[name].records, redacted)
			switch {
			case writersDiffer(by, t, id):
				if i >= 0 {
					s.failf("the replacement has redacted record %d of %s for another one with its number and time", r.seq, name)
				}
			case i < 0 && must:
				s.failf("record %d of %s is readable again", r.seq, name)
			case i >= 0 && !must && !slices.ContainsFunc(s.tenants, func(o *tenant) bool { return o.redactions[id] != 0 }):
				s.failf("the replacement has redacted record %d of %s, which nobody had redacted", r.seq, name)
			case i >= 0:
				r = r.redacted(got.streams[name].records[i].version)
				repeated = append(repeated, change{name: name, record: r})
			}
		}
	}
	slices.SortFunc(repeated, func(a, b change) int { return cmp.Compare(a.record.version, b.record.version) })
	for _, c := range repeated {
		s.logf("repeated the redaction of %s record %d", c.name, c.record.seq)
		by.amend(c.name, c.record)
		by.settle(c.record.version)
	}
}

// writersDiffer reports whether an id is known to name different records in two tenants.
func writersDiffer(a, b *tenant, id recordID) bool {
	ours, theirs := a.writerOf(id), b.writerOf(id)
	return ours != nil && theirs != nil && ours != theirs
}

// writerOf returns the tenant that has appended a record of t, or nil if that is unknown. The cluster's time stands still for a
// moment after a failover, so two copies may give one recordID to different records.
func (t *tenant) writerOf(id recordID) *tenant {
	appended := func(e event) bool { return e.kind == client.ChangeAppend && e.record.id(e.name) == id }
	for t != nil && !slices.ContainsFunc(t.changes, appended) {
		t = cmp.Or(t.movedFrom, t.source)
	}
	return t
}
