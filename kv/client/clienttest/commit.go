package clienttest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"strconv"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (n *kvServer) Commit(ctx context.Context, r *vipkvpb.CommitRequest) (res *vipkvpb.CommitResponse, err error) {
	err = n.asTenant(ctx, func(s *store, t *tenant) (err error) {
		var dup bool
		res, dup, err = once(s, t, r, func() (*vipkvpb.CommitResponse, error) { return commit(s, t, r) })
		if dup {
			res.Duplicate = true
			for _, a := range res.Appended {
				a.Duplicate = true
			}
		}
		return err
	})
	return res, err
}

// commit checks the conditions and appends of a Commit, and then makes all its changes at one timestamp.
func commit(s *store, t *tenant, r *vipkvpb.CommitRequest) (*vipkvpb.CommitResponse, error) {
	if res := t.appendedBefore(r); res != nil {
		return res, nil
	}
	for i, c := range r.Conditions {
		if have := t.versionOf(c.Key); have != c.Version {
			return nil, conditionFailed(i, have)
		}
	}
	for i, u := range r.Unchanged {
		if last := t.lastChange(u.Start, u.End); last > u.Since {
			return nil, conditionFailed(len(r.Conditions)+i, last)
		}
	}
	for _, a := range r.Appends {
		if dup, err := t.checkAppend(a); err != nil {
			return nil, err
		} else if dup != nil {
			conflict := t.conflict(a, "another request has appended the records already")
			conflict.DuplicateSeq = dup.FirstSeq
			return nil, conflict
		}
	}
	values := make([][]byte, len(r.Mutations))
	for i, m := range r.Mutations {
		var err error
		if values[i], err = t.valueAfter(m); err != nil {
			return nil, err
		}
	}
	res := &vipkvpb.CommitResponse{Version: s.nextTimestamp()}
	for i, m := range r.Mutations {
		if m.Delete {
			t.delete(m.Key, res.Version)
		} else {
			t.put(m.Key, values[i], res.Version)
		}
	}
	for _, a := range r.Appends {
		res.Appended = append(res.Appended, t.append(a, "", res.Version))
	}
	return res, nil
}

// valueAfter returns the value that a mutation gives its key.
func (t *tenant) valueAfter(m *vipkvpb.Mutation) ([]byte, error) {
	if m.Number == nil {
		return m.Value, nil
	}
	n, err := t.number(m.Key)
	if to, ok := m.Number.(*vipkvpb.Mutation_SetMax); ok {
		n = max(n, to.SetMax)
	}
	return strconv.AppendInt(nil, n+m.GetAdd(), 10), err
}

// number returns the number in a key, or 0 if the key does not exist.
func (t *tenant) number(key []byte) (n int64, err error) {
	if item := t.keys[string(key)]; item != nil {
		n, err = strconv.ParseInt(string(item.Value), 10, 64)
		if err != nil || len(item.Value) > len("-9223372036854775808") {
			return 0, &rpcerr.NotNumberError{NotNumber: &vipkvpb.NotNumber{Reason: "not a number"}}
		}
	}
	return n, nil
}

// appendedBefore returns a response marked as a duplicate if the Commit has no mutations and the records of all its
// appends are already stored. Otherwise it returns nil.
func (t *tenant) appendedBefore(r *vipkvpb.CommitRequest) *vipkvpb.CommitResponse {
	if len(r.Mutations) > 0 || len(r.Appends) == 0 {
		return nil
	}
	res := &vipkvpb.CommitResponse{Duplicate: true}
	for _, a := range r.Appends {
		dup, err := t.checkAppend(a)
		if err != nil || dup == nil {
			return nil
		}
		res.Appended = append(res.Appended, dup)
	}
	res.Version = res.Appended[0].Version
	return res
}

// conflict returns the error for a refused append, with the current state of the stream.
func (t *tenant) conflict(r *vipkvpb.AppendRequest, reason string) *rpcerr.StreamConflictError {
	h := t.streams[string(r.Stream)].head()
	return &rpcerr.StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{
		LastSeq: h.LastSeq, Epoch: h.Epoch, Reason: reason, Stream: r.Stream}}
}

// appendRecords checks and executes one append. For a duplicate it returns the original answer.
func appendRecords(s *store, t *tenant, r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	if dup, err := t.checkAppend(r); err != nil || dup != nil {
		return dup, err
	}
	return t.append(r, "", s.nextTimestamp()), nil
}

// checkAppend validates an append. If the stream already contains the records, it returns the original answer, marked
// as a duplicate. It returns nil, nil if the records may be appended.
func (t *tenant) checkAppend(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	return t.checkRecords(r, func(*vipkvpb.Record) string { return "" })
}

// checkRecords is checkAppend for records that may have senders.
func (t *tenant) checkRecords(r *vipkvpb.AppendRequest, senderOf func(*vipkvpb.Record) string) (*vipkvpb.AppendResponse, error) {
	if len(r.Records) == 0 || len(r.Stream) == 0 {
		return nil, rpcerr.Invalid("records", "no records or no stream name given")
	}
	st := t.streams[string(r.Stream)]
	// Either none of the records is stored yet, or all are stored in the same order and with the same bodies. Any other
	// overlap is a conflict. first is the stored copy of the first record, or nil.
	h, first := st.head(), st.find(senderOf(r.Records[0]), r.Records[0].ClientId)
	for i, rec := range r.Records {
		known := st.find(senderOf(rec), rec.ClientId)
		if (known == nil) != (first == nil) ||
			known != nil && (known.Seq != first.Seq+uint64(i) || st.contradicts(known, rec.Body)) {
			return nil, t.conflict(r, "the stream has some of the client ids already")
		}
	}
	switch {
	case first != nil:
		return &vipkvpb.AppendResponse{FirstSeq: first.Seq, LastSeq: first.Seq + uint64(len(r.Records)) - 1,
			Epoch: h.Epoch, Version: appendedAt(first), Duplicate: true}, nil
	case r.ExpectLastSeq != nil && *r.ExpectLastSeq != h.LastSeq:
		return nil, t.conflict(r, "the last sequence number is not the expected one")
	case len(r.ExpectEpoch) > 0 && !bytes.Equal(r.ExpectEpoch, h.Epoch):
		return nil, t.conflict(r, "the epoch is not the expected one")
	}
	return nil, nil
}

// contradicts reports whether a record was appended with another body. That is unknown once it is amended or truncated.
func (s *stream) contradicts(rec *vipkvpb.Record, body []byte) bool {
	return rec.State == vipkvpb.RecordState_RECORD_APPENDED && rec.Seq >= s.floor && !bytes.Equal(rec.Body, body)
}

// find returns the record with a sender and a client id, or nil. The stream may be nil.
func (s *stream) find(sender, clientID string) *vipkvpb.Record {
	if s == nil || clientID == "" {
		return nil
	}
	return s.byID[recordID{sender, clientID}]
}

// append stores the records without any checks. It creates the stream if necessary.
func (t *tenant) append(r *vipkvpb.AppendRequest, sender string, version uint64) *vipkvpb.AppendResponse {
	return t.store(r, version, func(_, stored *vipkvpb.Record) { stored.Sender = sender })
}

// store is append with a function that completes each record.
func (t *tenant) store(r *vipkvpb.AppendRequest, version uint64, complete func(given, stored *vipkvpb.Record)) *vipkvpb.AppendResponse {
	st := t.streams[string(r.Stream)]
	if st == nil {
		epoch := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, version), uint64(len(t.streams)))
		before := t.deletedRecords[string(r.Stream)]
		st = &stream{epoch: epoch, floor: uint64(before) + 1, records: make([]*vipkvpb.Record, before),
			byID: map[recordID]*vipkvpb.Record{}, members: map[string]*member{}}
		t.streams[string(r.Stream)] = st
	}
	first := uint64(len(st.records) + 1)
	for i, rec := range r.Records {
		stored := &vipkvpb.Record{Seq: first + uint64(i), ClientId: rec.ClientId, Body: rec.Body, Version: version}
		complete(rec, stored)
		st.records, st.byID[idOf(stored)], st.changedAt = append(st.records, stored), stored, version
		t.changes.add(st, &vipkvpb.Change{Kind: kindAppend, Key: r.Stream, Version: version, Record: stored})
	}
	return &vipkvpb.AppendResponse{FirstSeq: first, LastSeq: uint64(len(st.records)), Epoch: st.epoch, Version: version}
}

// Lock acquires or releases an advisory lock. It never waits: if another owner holds the lock, it answers with Held
// false. Unlike in a real cluster, locks do not expire.
func (n *kvServer) Lock(ctx context.Context, r *vipkvpb.LockRequest) (*vipkvpb.LockResponse, error) {
	res, key, owner := &vipkvpb.LockResponse{}, string(r.Key), string(r.Owner.GetId())
	return res, n.asTenant(ctx, func(_ *store, t *tenant) error {
		switch {
		case cmp.Or(t.lockOwners[key], owner) != owner: // another owner holds the lock
		case r.Release:
			delete(t.lockOwners, key)
		default:
			t.lockOwners[key], res.Held = owner, true
		}
		return nil
	})
}
