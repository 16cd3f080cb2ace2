package mvcc

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// change is the common form of Put, Delete and Commit.
type change struct {
	conditions []*vipkvpb.Condition
	unchanged  []*vipkvpb.Unchanged
	mutations  []*vipkvpb.Mutation
	appends    []*vipkvpb.AppendRequest // used only to compute the digest
	id         *vipkvpb.RequestId
	op         byte // distinguishes the three commands, and a Commit with appends, in the digest
	// conversations is the Commit, if it has sends or changes of members. It too is used only for the digest.
	conversations *vipkvpb.CommitRequest

	// newest is the newest version of the first mutation's key, if lookedUp is true. findDuplicate sets both, so that
	// eval.mutate need not seek again. newest.rest must not be used: the iterator may have moved.
	newest   foundVersion
	lookedUp bool
}

// commit checks the conditions and writes the mutations at Env.Now. If an earlier attempt of the request wrote them,
// it returns that attempt's timestamp and duplicate = true.
func (e *eval) commit(c *change) (ts proto.Timestamp, duplicate bool, err error) {
	var digest []byte
	if c.id != nil {
		digest = c.digest()
	}
	if ts, err := e.findDuplicate(c, digest); err != nil || ts != 0 {
		return ts, ts != 0, err
	}
	if err := e.checkConditions(c); err != nil {
		return 0, false, err
	}
	for i, m := range c.mutations {
		id := c.id
		if i > 0 {
			id = nil // only the first mutation's version holds the request id
		}
		if err := e.mutate(c, m, id, digest); err != nil {
			return 0, false, err
		}
	}
	return e.Now, false, nil
}

// findDuplicate returns the timestamp at which an earlier attempt of the request wrote the mutations, or 0.
func (e *eval) findDuplicate(c *change, digest []byte) (proto.Timestamp, error) {
	for _, m := range c.mutations {
		if err := e.checkInRange(mutatedKey(e.Tenant, m, e.inIndex)); err != nil {
			return 0, err
		}
	}
	if err := e.checkIssued(c.id); err != nil {
		return 0, err
	}
	if c.id == nil || len(c.mutations) == 0 {
		return 0, nil
	}
	key := mutatedKey(e.Tenant, c.mutations[0], e.inIndex)
	f, err := e.lookup(key, 0)
	c.newest, c.lookedUp = f, true
	if err == nil && f.ts != 0 {
		f, err = e.versionOf(key, reqid.ID(c.id.Id), f)
	}
	if err != nil || f.ts == 0 {
		return 0, err
	}
	storedDigest, _, err := e.open(&f.header, key, f.rest)
	if err != nil {
		return 0, err
	}
	if !bytes.Equal(storedDigest, digest) {
		return 0, errReused()
	}
	fault.Reached("request-recorded")
	return f.ts, nil
}

func (e *eval) checkConditions(c *change) error {
	for i, cond := range c.conditions {
		if err := e.condition(i, cond); err != nil {
			return err
		}
	}
	for i, u := range c.unchanged {
		if err := e.checkUnchanged(len(c.conditions)+i, u); err != nil {
			return err
		}
	}
	return nil
}

// checkUnchanged fails if a key in a span has a version after u.Since and at or below Env.Now. index is reported in the
// ConditionFailedError.
func (e *eval) checkUnchanged(index int, u *vipkvpb.Unchanged) (err error) {
	start, end := plainSpan(e.Tenant, u.Start, u.End)
	if !keys.Within(start, e.Start, e.End) || len(e.End) > 0 && bytes.Compare(end, e.End) > 0 {
		return errStale()
	}
	if u.Since < uint64(e.SafePoint) {
		return belowSafePoint(proto.Timestamp(u.Since), e.SafePoint)
	}
	lower, upper := keys.DataSpan(start, end)
	it, err := e.Reader.NewIter(storage.IterOptions{
		Lower: lower, Upper: upper, MinTS: u.Since + 1, MaxTS: uint64(e.Now)})
	if err != nil {
		return fmt.Errorf("read a span: %w", err)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.SeekGE(lower); ok; {
		e.visited += visitPrice
		if e.spanVisits++; e.spanVisits > maxUnchangedKeys {
			return rpcerr.TooLarge("number of keys in unchanged spans", e.spanVisits, maxUnchangedKeys)
		}
		k, v := it.Item()
		key, ts, err := keys.ParseData(k)
		if err != nil {
			return rpcerr.Integrity(err.Error())
		}
		if keys.Split(k) == len(k) {
			if err := e.checkIntent(key, v, e.Now); err != nil {
				return err
			}
		}
		switch {
		case keys.Split(k) == len(k), ts > e.Now: // an intent, a mark or a later version
			ok = it.Next()
		case uint64(ts) > u.Since:
			return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{
				Index: uint32(index), ActualVersion: uint64(ts)}}
		default:
			ok = it.NextPrefix()
		}
	}
	return nil
}

// condition checks one condition at Env.Now. index is reported in the ConditionFailedError.
func (e *eval) condition(index int, c *vipkvpb.Condition) error {
	key := keys.Plain(e.Tenant, c.Key)
	if err := e.checkInRange(key); err != nil {
		return err
	}
	f, err := e.lookup(key, e.Now)
	if err != nil {
		return err
	}
	actual := uint64(f.ts)
	if !f.exists(e.Now.Physical()) {
		actual = 0
	}
	if actual != c.Version {
		return &rpcerr.ConditionFailedError{ConditionFailed: &vipkvpb.ConditionFailed{
			Index: uint32(index), ActualVersion: actual,
		}}
	}
	if actual != 0 {
		e.trackExpiry(f.expiry)
	}
	return nil
}

// trackExpiry notes the expiry of a value on which the command depends.
func (e *eval) trackExpiry(expiry int64) {
	if expiry != 0 && (e.minExpiry == 0 || expiry < e.minExpiry) {
		e.minExpiry = expiry
	}
}

// mutate writes the version for one mutation of c. id is nil unless this version stores the request id.
func (e *eval) mutate(
	c *change, m *vipkvpb.Mutation, id *vipkvpb.RequestId, digest []byte,
) (err error) {
	key, last := keys.Plain(e.Tenant, m.Key), c.newest
	if !c.lookedUp || m != c.mutations[0] || m.Number != nil { // Add and SetMax read the value
		if last, err = e.lookup(key, 0); err != nil {
			return err
		}
	}
	h, value := e.header(m, id, e.Now), m.Value
	if m.Number != nil {
		if value, h.expiry, err = e.numberAfter(m, key, &last); err != nil {
			return err
		}
	}
	return e.write(key, &last, &h, digest, value)
}

// write adds a version of key at Env.Now, and sets h.ahead. last must be the key's newest version.
func (e *eval) write(key []byte, last *foundVersion, h *header, digest, value []byte) error {
	if last.ts >= e.Now {
		return errTimestampOrder(e.Now, last.ts)
	}
	h.ahead = e.aheadAfter(last, h, e.Now)
	stored, err := e.sealVersion(h, key, digest, value)
	if err != nil {
		return err
	}
	e.set(keys.Version(key, e.Now), stored)
	if h.hasID && e.Window != nil {
		e.Window.recent.add(last.ts, recentVersion{e.Now, h.id})
	}
	return nil
}

// header returns the header of a mutation's new version, leaving header.ahead unset. id is the request's id if the
// version holds it, else nil.
func (e *eval) header(
	m *vipkvpb.Mutation, id *vipkvpb.RequestId, start proto.Timestamp,
) header {
	h := header{kind: kindPut, start: start}
	if m.Delete {
		h.kind = kindTombstone
	} else if m.TtlMs != 0 {
		h.expiry = e.Now.Physical() + m.TtlMs
	}
	if id != nil {
		h.hasID, h.id = true, reqid.ID(id.Id)
	}
	return h
}

// sealVersion returns the stored form of a version.
func (e *eval) sealVersion(h *header, key, digest, value []byte) ([]byte, error) {
	b := h.append(nil)
	if h.kind == kindTombstone && !h.hasID {
		return b, nil
	}
	if !h.hasID {
		digest = nil
	}
	return e.seal(b, h, key, digest, value)
}

// aheadAfter returns header.ahead for a new version h that follows last, the key's newest version (I6). The result is
// the amount by which h's request id is ahead of commit, or last.ahead if that is greater. last.ahead is ignored once
// the request ids of all existing versions are too old to be accepted.
func (e *eval) aheadAfter(last *foundVersion, h *header, commit proto.Timestamp) (a ahead) {
	w := e.RequestWindow
	if last.ts.Physical() >= commit.Physical()-w.AgeMillis-w.AheadMillis {
		a = last.ahead.carried(commit)
	}
	if !h.hasID {
		return a
	}
	if ms := h.id.Millis() - commit.Physical(); ms > 0 {
		a = newAhead(max(ms, a.millis()), commit)
	}
	return a
}

// checkIssued refuses a request id that is too old or too far in the future. A nil id is accepted. If the command has
// waited a long time since it took its timestamp, the safe point may have come close to Env.Now. A version written by
// an earlier attempt could then have been garbage collected, and the duplicate would go unnoticed. So checkIssued also
// refuses every id whose version could lie below the safe point.
func (e *eval) checkIssued(id *vipkvpb.RequestId) error {
	if id == nil {
		return nil
	}
	w := e.RequestWindow
	if e.SafePoint != 0 {
		w.AgeMillis = min(w.AgeMillis, e.Now.Physical()-e.SafePoint.Physical()-w.AheadMillis-1)
	}
	return w.Check(reqid.ID(id.Id).Millis(), e.Now.Physical())
}

// versionOf finds the version that a request wrote. f is the key's newest version, and the iterator must be on it.
// The request cannot have committed more than f.ahead before the time in its id (I6), so the search stops there. If
// there are too many versions to search, versionOf refuses the id as too old.
func (e *eval) versionOf(key []byte, id reqid.ID, f foundVersion) (foundVersion, error) {
	oldestMs := id.Millis() - f.ahead.millis()
	if e.Window == nil {
		if f.ts.Physical() < oldestMs { // even the newest version is too old to hold the id
			return foundVersion{}, nil
		}
		e.Window = &Window{}
	}
	r := &e.Window.recent
	if !r.isCurrent(f.ts) || !r.full && r.since.Physical() >= oldestMs {
		if err := e.readRecent(key, f, oldestMs); err != nil {
			return foundVersion{}, err
		}
	}
	ts := r.find(id, oldestMs)
	switch {
	case ts != 0: // the version exists: it is kept for longer than its id is accepted
		return e.lookup(key, ts)
	case r.full && r.since.Physical() >= oldestMs:
		now := e.Now.Physical()
		return foundVersion{}, reqid.OutsideWindow(id.Millis(), now, now-r.since.Physical())
	case len(r.versions) < recentMin:
		*r = recentIDs{}
	}
	return foundVersion{}, nil
}

// readRecent loads the key's versions into the window, starting with the newest. It stops at searchVersionsMax or
// searchBytesMax, or at the first version committed before oldestMs. It resumes where an earlier request stopped, so
// each version is read only once while the window stays cached.
func (e *eval) readRecent(key []byte, newest foundVersion, oldestMs int64) error {
	r, f := &e.Window.recent, newest
	var err error
	if r.isCurrent(newest.ts) {
		f, err = e.lookup(key, r.since)
	} else {
		*r = recentIDs{}
	}
	var loaded []recentVersion
	size, prefix := 0, keys.Data(key)
	for err == nil && f.ts != 0 && f.ts.Physical() >= oldestMs && !r.full {
		loaded = append(loaded, recentVersion{f.ts, f.id})
		size += f.size
		r.full = len(loaded)+len(r.versions) >= searchVersionsMax || size > searchBytesMax
		f, err = e.older(prefix)
	}
	if err != nil {
		*r = recentIDs{}
		return err
	}
	slices.Reverse(loaded)
	r.since, r.versions = f.ts, append(loaded, r.versions...)
	return nil
}

// older moves the iterator to the key's next older version and returns it. If there is none, its ts is 0.
func (e *eval) older(prefix []byte) (foundVersion, error) {
	if !e.it.Next() {
		return foundVersion{}, nil
	}
	k, v := e.it.Item()
	if !bytes.Equal(k[:keys.Split(k)], prefix) {
		return foundVersion{}, nil
	}
	return parseItem(k, v)
}

func errReused() error {
	return &rpcerr.RequestReusedError{RequestReused: &vipkvpb.RequestReused{}}
}

// digester hashes a list of fields. Different lists give different inputs to the hash.
type digester struct {
	h       hash.Hash
	scratch *[sha256.Size]byte // what is passed to h escapes, so all calls share one allocation
}

func newDigester(op byte) digester {
	d := digester{sha256.New(), &[sha256.Size]byte{op}}
	d.h.Write(d.scratch[:1])
	return d
}

func (d digester) number(n uint64) { d.h.Write(binary.BigEndian.AppendUint64(d.scratch[:0], n)) }

func (d digester) bytes(b []byte) {
	d.number(uint64(len(b)))
	d.h.Write(b)
}

// sum returns the hash. The result is valid until another field is added.
func (d digester) sum() []byte { return d.h.Sum(d.scratch[:0])[:digestBytes] }

// digest returns a hash of the request. It is stored only in encrypted form, because a readable hash would let a reader
// of the disk test guesses of the value.
func (c *change) digest() []byte {
	d := newDigester(c.op)
	if len(c.appends) > 0 || c.conversations != nil {
		d.appends(c.appends)
	}
	if c.conversations != nil {
		d.conversations(c.conversations)
	}
	d.number(uint64(len(c.conditions)))
	for _, cond := range c.conditions {
		d.bytes(cond.Key)
		d.number(cond.Version)
	}
	d.number(uint64(len(c.mutations)))
	for _, m := range c.mutations {
		d.bytes(m.Key)
		d.bytes(m.Value)
		d.number(uint64(m.TtlMs))
		// Each kind of mutation has a tag: 0 put, 1 delete, 2 Add, 3 SetMax.
		if n, ok := m.Number.(*vipkvpb.Mutation_Add); ok {
			d.number(2)
			d.number(uint64(n.Add))
		} else if m.Number != nil {
			d.number(3)
			d.number(uint64(m.GetSetMax()))
		} else if m.Delete {
			d.number(1)
		} else {
			d.number(0)
		}
	}
	// This list needs no length prefix: it comes last, and all earlier lists have one.
	for _, u := range c.unchanged {
		d.bytes(u.Start)
		d.bytes(u.End)
		d.number(u.Since)
	}
	return d.sum()
}
