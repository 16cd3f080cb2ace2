package mvcc

import (
	"bytes"
	"cmp"
	"errors"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// BatchStreamsMax is the number of streams that an ExpiryRequest or a PurgeRequest handles at most.
const BatchStreamsMax = 128

// Retains returns WriteCommand.Retains for a write. The internal tenant always has retentions, and does not count.
func (c *Command) Retains() bool {
	switch r := c.Message.(type) {
	case *vipkvpb.RetainRequest:
		return r.KeepMs != 0 && c.Tenant != keys.InternalTenant
	case *vipkvpb.LoadRequest:
		for _, s := range r.Streams {
			if s.GetHead().GetKeepMs() != 0 {
				return true
			}
		}
	}
	return c.Raw // a patch may have any row
}

// initBatch makes the command a read or a write of the heads of several streams.
func (c *Command) initBatch(names [][]byte, write bool) error {
	if len(names) == 0 || len(names) > BatchStreamsMax {
		return rpcerr.Invalid("streams", "is empty or too long")
	}
	for i, name := range names {
		if err := validStream(name); err != nil {
			return err
		} else if i > 0 && bytes.Compare(names[i-1], name) >= 0 {
			return rpcerr.Invalid("streams", "must be ordered, without repeats")
		}
		c.Spans = append(c.Spans, pointSpan(c.headKey(name), write))
		c.Price += 3 * (len(name) + versionOverhead) // two heads and an event
	}
	if c.OneRange = true; write {
		c.Kind, c.Written, c.OwnEntry = KindWrite, c.Message, true
	}
	return nil
}

// tryStream calls f with an appender for a stream, and keeps its writes only if it succeeds. The sender gives a stream
// that has failed a command of its own, which waits for an intent or reports the error.
func (e *eval) tryStream(name []byte, f func(*appender) error) (ok bool) {
	a, err := e.newAppender(name)
	if err != nil {
		return false
	}
	a.eval, a.window = &eval{Env: e.Env, it: e.it}, e.Streams[string(a.keys.prefix)]
	if f(a) != nil {
		return false
	}
	e.batch.Append(&a.batch)
	e.delta, e.removes = e.delta+a.delta, e.removes || a.removes
	return true
}

func (c *Command) expiry(r *internalpb.ExpiryRequest) error {
	if err := ValidKeep(r.DefaultKeepMs); err != nil {
		return err
	}
	c.Kind, c.NeedsNoSealer = KindSnapshot, !r.Truncate
	c.run = func(e *eval) (gproto.Message, error) { return e.expiry(r) }
	if r.Truncate {
		for _, name := range r.Streams {
			c.Streams = append(c.Streams, string(keys.StreamPrefix(c.Tenant, name)))
		}
	} else if len(r.Streams) == 0 {
		start, end := listSpan(c.Tenant, &vipkvpb.ListRequest{})
		c.Spans = []Span{{Start: start, End: end}}
		return nil
	}
	return c.initBatch(r.Streams, r.Truncate)
}

func (e *eval) expiry(r *internalpb.ExpiryRequest) (_ *internalpb.ExpiryResponse, err error) {
	resp, names := &internalpb.ExpiryResponse{At: uint64(e.Now)}, r.Streams
	if !r.Truncate {
		e.IntentCutoff = 1 // ignores all intents: a commit gives the head a fresh timestamp
	}
	if len(names) == 0 {
		if names, resp.ResumeKey, err = e.changedStreams(r); err != nil {
			return nil, err
		}
	}
	for _, name := range names {
		found := &internalpb.StreamExpiry{Stream: name, Own: true} // until the head is read
		if !e.tryStream(name, func(a *appender) error { return a.expire(r, found) }) {
			found.Skipped, found.DueMs = true, e.expiryMs(r)
		}
		resp.Streams = append(resp.Streams, found)
	}
	return resp, nil
}

// expiryMs returns the time by which the request's records expire.
func (e *eval) expiryMs(r *internalpb.ExpiryRequest) int64 {
	return min(e.Now.Physical(), cmp.Or(r.NowMaxMs, e.Now.Physical()))
}

// changedStreams returns a page of the streams whose heads lie in the range and are newer than r.ChangedAfter.
func (e *eval) changedStreams(r *internalpb.ExpiryRequest) (names [][]byte, resume []byte, err error) {
	part := e.clip(listSpan(e.Tenant, &vipkvpb.ListRequest{}))
	if bytes.Compare(r.ResumeKey, part.lo) > 0 {
		part.lo = r.ResumeKey
	}
	if bytes.Compare(part.lo, part.hi) >= 0 {
		return nil, nil, nil
	}
	lower, upper := keys.DataSpan(part.lo, part.hi)
	it, err := e.Reader.NewIter(storage.IterOptions{
		Lower: lower, Upper: upper, MinTS: r.ChangedAfter + 1, MaxTS: uint64(keys.NewestVersion)})
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for next, visited := part.lo, 0; it.SeekGE(keys.Data(next)); visited++ {
		if visited == BatchStreamsMax {
			return names, next, nil
		}
		item, _ := it.Item()
		key, _, _ := keys.ParseData(item)
		prefix, _, ok := splitStreamKey(bytes.Clone(key))
		if !ok {
			return nil, nil, rpcerr.Integrity("a stored key in the stream space belongs to no stream")
		}
		head := streamKeys{prefix}.row(rowHead)
		if it.SeekGE(keys.Version(head, keys.NewestVersion)) && isVersionOf(it, keys.Data(head)) {
			item, _ = it.Item()
			if _, ts, _ := keys.ParseData(item); ts > proto.Timestamp(r.ChangedAfter) {
				names = append(names, streamName(prefix))
			}
		}
		next = streamEnd(prefix)
	}
	return names, nil, nil
}

// expire fills in the answer for one stream, and truncates it if the request says so. The retention, the records and the
// time are all those of this evaluation, so a request that comes late removes nothing early.
func (a *appender) expire(r *internalpb.ExpiryRequest, found *internalpb.StreamExpiry) error {
	keepMs := a.h.keepMs
	if found.Own = keepMs != 0; !found.Own && a.h.keepIssuedMs == 0 {
		keepMs = r.DefaultKeepMs
	}
	if keepMs == 0 || !a.h.exists() || a.h.floor > a.h.last {
		return nil
	}
	// A read searches too. The write that follows then finds the blocks cached, and holds its latches only briefly.
	floor, err := a.firstRecordFrom(a.expiryMs(r) - keepMs)
	if err == nil && r.Truncate && floor > a.h.floor {
		_, err = a.moveFloor(&vipkvpb.TruncateRequest{BeforeSeq: floor})
		found.Truncated = err == nil
	}
	if err != nil || a.h.floor > a.h.last {
		return err
	}
	oldestMs, err := a.recordTimeMs(a.h.floor) // the search has read this record
	found.DueMs = oldestMs + keepMs + 1
	return err
}

// firstRecordFrom returns the first readable record whose time is at or after timeMs, or the number after the last (I14).
// That is usually near the floor, so the search gallops from there.
func (a *appender) firstRecordFrom(timeMs int64) (uint64, error) {
	lo, hi := a.h.floor, a.h.last+1
	for lo < hi {
		probe := lo + min(lo-a.h.floor, (hi-lo)/2)
		switch at, err := a.recordTimeMs(probe); {
		case err != nil:
			return 0, err
		case at >= timeMs:
			hi = probe
		default:
			lo = probe + 1
		}
	}
	return lo, nil
}

// recordTimeMs is RecordTimeMs for a stored record, which must lie in the range.
func (a *appender) recordTimeMs(seq uint64) (int64, error) {
	key := a.keys.record(seq)
	if err := a.checkInRange(key); err != nil {
		return 0, err
	}
	f, err := a.lookup(key, 0)
	if err != nil {
		return 0, err
	}
	rec, err := recordOf(&f) // fails if there is none
	return cmp.Or(rec.timeMs, rec.appended.Physical()), err
}
