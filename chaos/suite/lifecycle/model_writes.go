package lifecycle

import (
	"slices"
	"strconv"
	"time"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has the rules of writes. The cluster chooses versions and epochs, so these come from its answers. The
// caller settles the tenant afterwards.

// refusal is a reason for which a call has no effect. The empty one stands for success.
type refusal string

const (
	accepted        refusal = ""
	conditionFailed refusal = "condition failed"
	notNumber       refusal = "not a number"
	streamConflict  refusal = "stream conflict"
	belowFloor      refusal = "below the floor"
	belowSafePoint  refusal = "below the safe point"
	notFound        refusal = "not found"
	gap             refusal = "gap"
	notActive       refusal = "tenant not active"
	quotaFull       refusal = "quota full"
	outsideWindow   refusal = "request id outside its window"
)

// outcomes returns what a write may be answered at a timestamp: any of the reasons that apply, or else accepted.
// Single puts, deletes, counters and appends are transactions with one part.
func (t *tenant) outcomes(tx client.Transaction, at uint64) (reasons []refusal) {
	for _, c := range tx.Conditions {
		if it, _ := t.get(string(c.Key), at); it.version != c.Version {
			reasons = append(reasons, conditionFailed)
		}
	}
	for _, u := range tx.Unchanged {
		if slices.ContainsFunc(t.changes, func(e event) bool {
			return e.by > u.Since && string(u.Start) <= e.name && e.name < string(u.End)
		}) {
			reasons = append(reasons, conditionFailed)
		}
	}
	for _, n := range tx.Numbers {
		if _, ok := t.number(string(n.Key), at); !ok {
			reasons = append(reasons, notNumber)
		}
	}
	for _, a := range tx.Appends {
		s, _ := t.stream(a.Stream)
		if a.ExpectLastSeq != nil && *a.ExpectLastSeq != s.last || a.ExpectEpoch != nil && string(a.ExpectEpoch) != s.epoch {
			reasons = append(reasons, streamConflict)
		}
	}
	if len(reasons) == 0 {
		return []refusal{accepted}
	}
	return reasons
}

// number returns a key's value as a number. A missing key counts as 0.
func (st state) number(key string, at uint64) (n int64, ok bool) {
	it, found := st.get(key, at)
	n, err := strconv.ParseInt(it.value, 10, 64)
	return n, !found || err == nil
}

// counted returns a key after an Add or a SetMax, which keep its expiry.
func (st state) counted(c client.NumberChange, version uint64) item {
	was, _ := st.get(string(c.Key), version)
	n, _ := st.number(string(c.Key), version)
	if c.SetMax {
		n = max(n, c.N)
	} else {
		n += c.N
	}
	return item{strconv.FormatInt(n, 10), version, was.expiresMs}
}

func (t *tenant) put(key string, it item) {
	t.keys[key] = it
	t.happened(it.version, change{kind: client.ChangePut, name: key, version: it.version, value: it.value, expiresMs: it.expiresMs})
}

// remove deletes a key, by the given timestamp. version is 0 if it is unknown.
func (t *tenant) remove(key string, version, by uint64) {
	delete(t.keys, key)
	t.happened(by, change{kind: client.ChangeDelete, name: key, version: version})
}

// firstSeqs returns the numbers that the next record of a stream may get. A deleted stream's numbers continue for as
// long as its history is kept, and may begin again afterwards.
func (t *tenant) firstSeqs(name string, at uint64) []uint64 {
	s := t.streams[name]
	if s.deletedAt != 0 && s.deletedAt < minus(at, history) {
		return []uint64{s.last + 1, 1}
	}
	return []uint64{s.last + 1}
}

func (t *tenant) append(a client.Append, got client.Appended) {
	s, exists := t.stream(a.Stream)
	if !exists {
		s.epoch, s.floor = string(got.Epoch), got.FirstSeq
	}
	s.records = slices.Clone(s.records)
	for i, r := range a.Records {
		rec := record{seq: got.FirstSeq + uint64(i), clientID: r.ClientID, body: string(r.Body), version: got.Version,
			appendedMs: millis(got.Version), sender: r.Sender, originalMs: unixMs(r.OriginalTime), marks: marksOf(r.Labels, r.Quiet)}
		s.records, s.last, s.lastVersion = append(s.records, rec), rec.seq, got.Version
		t.happened(got.Version, change{kind: client.ChangeAppend, name: a.Stream, version: got.Version, record: rec})
	}
	t.streams[a.Stream] = s
}

// amend stores the replaced or redacted form of a record.
func (t *tenant) amend(name string, r record) {
	s := t.streams[name]
	s.records = slices.Clone(s.records)
	s.records[r.seq-s.records[0].seq] = r
	t.streams[name] = s
	if r.state == client.RecordRedacted {
		t.redactions[r.id(name)] = r.version
	}
	t.happened(r.version, change{kind: r.edit(), name: name, version: r.version, record: r})
}

func (t *tenant) truncate(name string, floor, by uint64) {
	if s := t.streams[name]; floor > s.floor {
		s.floor = floor
		t.streams[name] = s
		t.happened(by, change{kind: client.ChangeTruncate, name: name, floor: floor})
	}
}

func (t *tenant) retain(name string, keep time.Duration, by uint64) {
	if s := t.streams[name]; !s.keepSet || s.keep != keep {
		s.keep, s.keepSet = keep, true
		t.streams[name] = s
		t.happened(by, change{kind: client.ChangeRetain, name: name, keep: keep})
	}
}

// retention returns how long a stream keeps its records; 0: forever.
func (st state) retention(name string) time.Duration {
	if s := st.streams[name]; s.keepSet {
		return s.keep
	}
	return st.keep
}

func (t *tenant) deleteStream(name string, version uint64) {
	last := t.streams[name].last
	t.streams[name] = stream{head: head{last: last}, deletedAt: version}
	t.happened(version, change{kind: client.ChangeDeleteStream, name: name, version: version, floor: last + 1})
}

func (t *tenant) happened(by uint64, c change) { t.changes = append(t.changes, event{c, by}) }

// delivered returns the changes from an index on, as a watch that reads them now delivers them. A record that has been
// truncated or redacted since has no body, and a redaction removes the record's edits.
func (t *tenant) delivered(from int) (changes []change) {
	for _, e := range t.changes[from:] {
		if e.record.seq != 0 {
			id := e.record.id(e.name)
			s, _ := t.stream(e.name)
			if !slices.ContainsFunc(s.readable(), func(r record) bool { return r.id(e.name) == id }) {
				e.truncated, e.record.body, e.record.marks = true, "", marks{quiet: e.record.quiet}
			}
			if t.redactions[id] != 0 {
				if e.record = e.record.redacted(e.record.version); e.kind == client.ChangeReplace {
					continue
				}
			}
		}
		changes = append(changes, e.change)
	}
	return changes
}

// initialState returns what a watch delivers first if it asks for the state at a timestamp.
func (st state) initialState(at uint64) (changes []change) {
	for _, key := range st.scan(keysStart, keysEnd, at) {
		it := st.keys[key]
		changes = append(changes, change{kind: client.ChangePut, name: key, version: it.version, value: it.value, expiresMs: it.expiresMs})
	}
	for _, name := range st.streamNames() {
		for _, r := range st.streams[name].readable() {
			changes = append(changes, change{kind: client.ChangeAppend, name: name, version: r.version, record: r})
		}
	}
	return changes
}

// resync returns the part of the initial state that was written after a cursor. An older record comes as its last edit.
func (st state) resync(cursor, at uint64) []change {
	changes := filter(st.initialState(at), func(c change) bool { return c.version > cursor })
	for i, c := range changes {
		if c.record.seq != 0 && c.record.appendedMs <= millis(cursor) {
			changes[i].kind = c.record.edit()
		}
	}
	return changes
}

// edit returns the kind of the change that has given a record its state.
func (r record) edit() client.ChangeKind {
	if r.state == client.RecordRedacted {
		return client.ChangeRedact
	}
	return client.ChangeReplace
}

// replaceBy puts another tenant in t's place. The name, the credential, the quota, the length of the history and a
// suspension belong to the customer. The default retention is the one that the operator has chosen.
func (t *tenant) replaceBy(by *tenant, keep time.Duration, at uint64) {
	t.name, by.name = by.name, t.name
	t.client, by.client = by.client, t.client
	t.quota, by.quota = by.quota, t.quota
	t.role, by.role = by.role, t.role
	t.phase, by.phase = suspended, t.phase
	t.successors, by.predecessor = append(t.successors, succession{by, at}), t
	by.taken = append(by.taken, by.name)
	by.keep, by.since = keep, at
	t.ownHistory, by.ownHistory, t.ownSince, by.ownSince = by.ownHistory, t.ownHistory, at, at
}
