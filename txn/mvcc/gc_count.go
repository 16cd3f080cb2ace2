package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Count measures what a Walk and its truncations would remove from a range at given safe points. It removes nothing.
// Like a Walk, it visits only the keys that were written since the range's last collection.
type Count struct {
	// At has the safe points. Tenants for which it has 0 are not counted.
	At safepoint.Points
	// After has the timestamps for GarbageBytes.Newer.
	After safepoint.Points
	// Floor is the floor at its tenant's safe point of the stream that OpenStream names. The range does not know it.
	Floor uint64
	// Before, if not nil, is the previous result for the range with the same span. The count may add to it (gc_recount.go).
	Before *Garbage
	// Visited is called with the size of each row that is read. It may pause. An error ends the count.
	Visited func(bytes int) error
}

// Garbage is the result of a Count.
type Garbage struct {
	ByTenant map[proto.TenantID]GarbageBytes // without the tenants that have none
	// Due is the lowest safe point at which the unchanged range may have more garbage. 0: it never will.
	Due proto.Timestamp
	// Rows is the number of rows that the count has read. Continued is true if it has added to Count.Before.
	Rows      int
	Continued bool
	series
}

// GarbageBytes is a total length of engine keys and values.
type GarbageBytes struct {
	All   int64
	Newer int64 // in the versions that were written after Count.After
}

// OpenStream returns the stream that may have records in a range while its head lies in a later one. ok is false if there
// is none.
func OpenStream(d *internalpb.Descriptor) (tenant proto.TenantID, name []byte, ok bool) {
	prefix, row, ok := splitStreamKey(d.End)
	if !ok || len(row) == 0 || row[0] != keys.PartRecords {
		return 0, nil, false
	}
	return keys.TenantOf(prefix), streamName(prefix), true
}

// FloorRequest asks the range that has a stream's head for the floor at a timestamp. FloorIn reads the answer.
func FloorRequest(tenant proto.TenantID, name []byte, at proto.Timestamp) Request {
	events := streamKeys{keys.StreamPrefix(tenant, name)}.row(rowEvents)
	return Request{Tenant: tenant, Message: &internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_HEADS,
		Streams: true, Start: name, End: append(bytes.Clone(name), 0), To: uint64(at), ResumeKey: keys.Routing(events)}}
}

// FloorIn returns the floor in the answer to a FloorRequest.
func FloorIn(resp *Response) (floor uint64) {
	for _, c := range AnswerOf[*internalpb.RoundResponse](resp).GetChanges() {
		floor = max(floor, c.FloorSeq)
	}
	return floor
}

// Run counts the garbage of a range. state must be the range's state in r.
func (c Count) Run(r storage.Reader, state *internalpb.RangeState) (*Garbage, error) {
	parts := safepoint.Divide(safepoint.Parts(state.Past, state.Desc), c.At)
	g, from := c.begin(parts, state)
	for _, p := range safepoint.Divide(parts, from.at) {
		t := &tally{Count: c, Garbage: g, safe: c.At.Of(p.First), start: state.Desc.Start,
			counted: from.at.Of(p.First), countedFloor: from.floor}
		if t.safe == 0 {
			continue
		}
		t.since = max(c.collectedUpTo(p, state), t.counted)
		for _, e := range slices.Concat(expiring(p.Expiring), from.expiring) {
			t.later(proto.MakeTimestamp(int64(e.UntilMs), 0))
		}
		if err := t.run(r, p, state.Desc); err != nil {
			return nil, fmt.Errorf("count garbage: %w", err)
		}
	}
	g.end()
	return g, nil
}

// tally counts one part of a range.
type tally struct {
	Count
	*Garbage
	safe, since proto.Timestamp
	start       []byte       // of the range
	open        []byte       // the prefix of the stream that OpenStream names, or nil
	all, fresh  storage.Iter // as in sweep, but fresh also shows the versions above the safe point
	// The result already has the garbage at the safe point counted, at which Count.Floor was countedFloor. Both may be 0.
	counted      proto.Timestamp
	countedFloor uint64
}

// visit notes that a row of n bytes was read.
func (t *tally) visit(n int) error {
	t.Rows++
	return t.Visited(n)
}

func (t *tally) run(r storage.Reader, p safepoint.Part, d *internalpb.Descriptor) (err error) {
	start, end, _ := p.Span(d)
	lower, upper := keys.DataSpan(start, end)
	if t.all, err = r.NewIter(storage.IterOptions{Lower: lower, Upper: upper}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.all.Close()) }()
	t.fresh, err = r.NewIter(storage.IterOptions{
		Lower: lower, Upper: upper, MinTS: uint64(t.since) + 1, MaxTS: uint64(keys.NewestVersion)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.fresh.Close()) }()
	if tenant, name, ok := OpenStream(d); ok && tenant <= p.Last {
		t.open = keys.StreamPrefix(tenant, name)
		if err := t.records(streamKeys{t.open}, t.countedFloor, t.Floor); err != nil {
			return err
		}
	}
	return t.visitFresh(lower)
}

// visitFresh counts the garbage of each key and stream that may have been written since the last collection.
func (t *tally) visitFresh(lower []byte) error {
	var stream, live []byte // the current stream's prefix, and the key of its first record that is not garbage
	for ok := t.fresh.SeekGE(lower); ok; {
		k, v := t.fresh.Item()
		key, ts, err := keys.ParseData(k)
		if err = cmp.Or(err, t.visit(len(k)+len(v))); err != nil {
			return err
		}
		if ts != 0 && ts <= t.counted { // not a mark, and neither it nor an older version is new
			ok = t.fresh.NextPrefix()
			continue
		}
		prefix, row, inStream := splitStreamKey(key)
		if inStream && !bytes.Equal(prefix, stream) {
			stream = bytes.Clone(prefix)
			floor, err := t.stream(streamKeys{stream})
			if err != nil {
				return err
			}
			live = streamKeys{stream}.record(floor)
		}
		switch {
		case inStream && bytes.Compare(key, live) < 0:
			ok = t.fresh.SeekGE(keys.Data(live))
		case inStream && isPlainRecord(v):
			ok = t.fresh.Next()
		default:
			if err := t.versions(key, isRow(row, rowEvents)); err != nil {
				return err
			}
			ok = t.fresh.SeekGE(keys.Data(append(bytes.Clone(key), 0)))
		}
	}
	return nil
}

// stream counts a stream's truncated records and the garbage in its tail block, and returns its floor at the safe point.
func (t *tally) stream(k streamKeys) (floor uint64, err error) {
	if bytes.Equal(k.prefix, t.open) {
		return t.Floor, nil
	}
	key := k.row(rowHead)
	if !t.all.SeekGE(keys.Version(key, keys.NewestVersion)) || !isVersionOf(t.all, keys.Data(key)) {
		return 0, nil
	}
	item, value := t.all.Item()
	headBytes := int64(len(item) + len(value))
	f, err := parseItem(item, value)
	if err != nil {
		return 0, err
	}
	var h headRow
	if err := h.parse(f.rest); err != nil {
		return 0, err
	}
	floor, changed, err := floorAt(t.all, k, &h, t.safe)
	countedFloor := uint64(0)
	if err == nil && t.counted != 0 {
		countedFloor, _, err = floorAt(t.all, k, &h, t.counted)
	}
	switch {
	case err != nil:
		return 0, err
	// A walk passes over a head that it has seen before, also if a merge has since made its stream removable.
	case h.deleted && !changed && f.ts > t.since && bytes.Compare(k.record(1), t.start) >= 0:
		t.add(key, f.ts, headBytes+h.blockBytes)
	case t.counted != 0 && h.idsExpired(t.counted):
	case h.idsExpired(t.safe):
		t.add(key, h.lastVersion, h.blockBytes)
	case h.blockBytes > 0:
		t.later(proto.MakeTimestamp(h.lastVersion.Physical()+rememberMillis+1, 0))
	}
	return floor, t.records(k, countedFloor, floor)
}

// records counts the versions of the records from one floor up to another, unless they were garbage at t.counted.
func (t *tally) records(k streamKeys, from, floor uint64) error {
	end := keys.Data(k.record(floor))
	from = max(from, 1)
	for ok := floor > from && t.all.SeekGE(keys.Data(k.record(from))); ok; {
		item, value := t.all.Item()
		if keys.Compare(item, end) >= 0 {
			break
		}
		_, ts, err := keys.ParseData(item)
		if err = cmp.Or(err, t.visit(len(item)+len(value))); err != nil {
			return err
		}
		if ts > t.counted || len(value) == 0 || valueKind(value[0]) != kindTombstone {
			t.add(k.prefix, ts, int64(len(item)+len(value)))
		}
		if ts > t.counted {
			ok = t.all.Next()
		} else {
			ok = t.all.NextPrefix()
		}
	}
	return nil
}

// versions counts the versions and marks of a key that sweep.remove would delete. With all, no version at or below the
// safe point stays.
func (t *tally) versions(key []byte, all bool) error {
	prefix, newer := keys.Data(key), proto.Timestamp(0) // newer is the timestamp of the previous version
	for ok := t.all.SeekGE(prefix); ok && isVersionOf(t.all, prefix); ok = t.all.Next() {
		k, v := t.all.Item()
		if len(k) == len(prefix) { // an intent
			continue
		}
		f, err := parseItem(k, v)
		if err = cmp.Or(err, t.visit(len(k)+len(v))); err != nil {
			return err
		}
		ts := keys.TimeOf(f.ts)
		dies := newer // the lowest safe point at which the row is garbage; 0: there is none
		switch {
		case f.kind == kindMark && f.mayHaveIntents():
			continue
		case f.kind == kindMark || f.kind == kindTombstone || all:
			dies = ts
		case f.expiry != 0:
			expired := max(proto.MakeTimestamp(f.expiry, 0), ts)
			dies = min(cmp.Or(newer, expired), expired)
		}
		if t.counted < dies && dies <= t.safe {
			t.add(key, ts, int64(len(k)+len(v)))
		} else if f.expiry > t.safe.Physical() && newer == 0 && t.counted < ts && ts <= t.safe {
			t.expiring = t.expiring.add(f.expiry, t.safe.Physical(), uint64(len(k)+len(v)))
		}
		if t.later(dies); f.kind != kindMark {
			if newer = ts; ts <= t.counted {
				break
			}
		} else if ts <= t.counted { // so are the remaining marks
			t.all.SeekLT(keys.Version(key, keys.NewestVersion))
		}
	}
	return nil
}

// add counts n bytes of a key that were written at ts.
func (t *tally) add(key []byte, ts proto.Timestamp, n int64) {
	tenant := keys.TenantOf(key)
	sum := t.ByTenant[tenant]
	if sum.All += n; ts > t.After.Of(tenant) {
		sum.Newer += n
	}
	t.ByTenant[tenant] = sum
}

// later notes that something becomes garbage at a safe point, unless that has been reached.
func (t *tally) later(at proto.Timestamp) {
	if at > t.safe {
		t.Due = min(cmp.Or(t.Due, at), at)
	}
}
