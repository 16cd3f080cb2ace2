package mvcc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/label"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has Load, which writes existing rows into a tenant that does not serve yet. Rows keep their versions, so
// Load writes below the present, and the gateway must refuse reads from before the load's end.
//
// Load never changes a key that has a version, except to redact a record and to note new members or an annotation in a head.
// So it can be repeated, and a delayed attempt that arrives after the tenant has begun to serve undoes no write.

// parseLoad parses a LoadRequest, which must lie in one range (see CutLoad).
func (c *Command) parseLoad() error {
	r, ok := c.Message.(*vipkvpb.LoadRequest)
	if !ok {
		return rpcerr.Invalid("request", fmt.Sprintf("%T is not a command", c.Message))
	}
	if c.Tenant == proto.SystemTenant || len(r.Items)+len(r.Streams) == 0 {
		return rpcerr.Invalid("load", "needs a tenant and rows")
	}
	price, err := validLoad(r)
	if err != nil {
		return err
	}
	whole := loadSpan(c.Tenant, r)
	c.Kind, c.Spans, c.Price = KindWrite, []Span{whole}, price
	c.OneRange, c.AddsData = true, true
	c.AsTable, c.OwnEntry = r.AsTable, r.AsTable
	c.run = func(e *eval) (gproto.Message, error) {
		e.batch.Grow(price)
		return e.load(r, whole)
	}
	return nil
}

// validLoad checks the rows of a request, and returns its price.
func validLoad(r *vipkvpb.LoadRequest) (price int, err error) {
	for i, item := range r.Items {
		if err := cmp.Or(validKey("items.key", item.GetKey()), validValue(item.GetValue())); err != nil {
			return 0, err
		}
		if i > 0 && bytes.Compare(r.Items[i-1].Key, item.Key) >= 0 || item.ExpiresMs < 0 {
			return 0, rpcerr.Invalid("items", "must be ordered by key, without repeats or negative times")
		}
		price += len(item.Key) + len(item.Value) + versionOverhead
	}
	for i, s := range r.Streams {
		if err := validLoadedStream(s); err != nil {
			return 0, err
		}
		if i > 0 && bytes.Compare(r.Streams[i-1].Name, s.Name) >= 0 {
			return 0, rpcerr.Invalid("streams", "must be ordered by name, without repeats")
		}
		ofMembers, err := validLoadedMembers(s)
		if err != nil {
			return 0, err
		}
		ofAnnotations, err := validLoadedAnnotations(s)
		if err != nil {
			return 0, err
		}
		price += ofMembers + ofAnnotations + priceAppend(&vipkvpb.AppendRequest{Stream: s.Name, Records: s.Records}) + 2*(len(s.Name)+versionOverhead)
	}
	if price > maxBatchBytes {
		return 0, rpcerr.TooLarge("stored size of the rows", price, maxBatchBytes)
	}
	return price, nil
}

func validLoadedStream(s *vipkvpb.LoadedStream) error {
	if err := validStream(s.GetName()); err != nil {
		return err
	}
	for i, rec := range s.Records {
		switch {
		case rec.GetSeq() == 0 || rec.Seq > math.MaxInt64 || rec.Seq != s.Records[0].Seq+uint64(i):
			return rpcerr.Invalid("streams.records.seq", "must be positive and consecutive")
		case len(rec.ClientId) > maxClientIDBytes:
			return rpcerr.TooLarge("streams.records.client_id", len(rec.ClientId), maxClientIDBytes)
		case rec.State < recordAppended || rec.State > recordRedacted || rec.State == recordRedacted && len(rec.Body) > 0:
			return rpcerr.Invalid("streams.records.state", "is unknown, or a redacted record has a body")
		case rec.Version != 0 && rec.AppendedVersion > rec.Version:
			return rpcerr.Invalid("streams.records.appended_version", "lies after the record's version")
		case label.RootOf(rec.Labels.GetItems()) >= rec.Seq:
			return rpcerr.Invalid("streams.records.labels", "the root of a thread must precede its replies")
		}
		if err := cmp.Or(validValue(rec.Body), label.Check("streams.records.labels", rec.Labels.GetItems()...)); err != nil {
			return err
		}
	}
	h, n := s.Head, len(s.Records)
	switch {
	case loadedRows(s) == 0:
		return rpcerr.Invalid("streams", "each needs records, a head or members")
	case h == nil:
		return nil
	case h.FloorSeq == 0 || h.LastSeq > math.MaxInt64 || h.FloorSeq > h.LastSeq+1,
		n > 0 && (s.Records[0].Seq < h.FloorSeq || s.Records[n-1].Seq != h.LastSeq):
		return rpcerr.Invalid("streams.head", "its floor and last number do not match the records")
	}
	return ValidKeep(h.KeepMs)
}

// loadSpan returns the span from the first to the last row of a valid request.
func loadSpan(t proto.TenantID, r *vipkvpb.LoadRequest) Span {
	var first, last []byte
	if n := len(r.Streams); n > 0 {
		end := r.Streams[n-1]
		first, last = loadedKey(t, r.Streams[0], 0), loadedKey(t, end, loadedRows(end)-1)
	}
	if n := len(r.Items); n > 0 {
		if first = keys.Plain(t, r.Items[0].Key); last == nil {
			last = keys.Plain(t, r.Items[n-1].Key)
		}
	}
	return Span{Start: first, End: append(last, 0), Write: true}
}

// loadedRows counts the records and the head of s. Members count as the head, which they change.
func loadedRows(s *vipkvpb.LoadedStream) int {
	if s.Head == nil && len(s.Members) == 0 {
		return len(s.Records)
	}
	return len(s.Records) + 1
}

// loadedKey returns the replicated key of row i of s. The head follows the records.
func loadedKey(t proto.TenantID, s *vipkvpb.LoadedStream, i int) []byte {
	if i == len(s.Records) {
		return keys.StreamHead(t, s.Name)
	}
	return streamKeys{keys.StreamPrefix(t, s.Name)}.record(s.Records[i].Seq)
}

// CutLoad divides a valid request into the rows before a replicated key and the others. A part without rows is nil.
func CutLoad(t proto.TenantID, r *vipkvpb.LoadRequest, at []byte) (before, rest *vipkvpb.LoadRequest) {
	reached := func(key []byte) bool { return bytes.Compare(key, at) >= 0 }
	items := sort.Search(len(r.Items), func(i int) bool { return reached(keys.Plain(t, r.Items[i].Key)) })
	whole := sort.Search(len(r.Streams), func(i int) bool {
		return reached(loadedKey(t, r.Streams[i], loadedRows(r.Streams[i])-1))
	})
	left, right := slices.Clone(r.Streams[:whole]), slices.Clone(r.Streams[whole:])
	if len(right) > 0 {
		s := right[0]
		if n := sort.Search(len(s.Records), func(i int) bool { return reached(loadedKey(t, s, i)) }); n > 0 {
			left = append(left, &vipkvpb.LoadedStream{Name: s.Name, Records: s.Records[:n]})
			right[0] = &vipkvpb.LoadedStream{Name: s.Name, Records: s.Records[n:], Head: s.Head, Members: s.Members, Annotation: s.Annotation}
		}
	}
	part := func(items []*vipkvpb.Item, streams []*vipkvpb.LoadedStream) *vipkvpb.LoadRequest {
		if len(items)+len(streams) == 0 {
			return nil
		}
		return &vipkvpb.LoadRequest{TenantId: r.TenantId, Items: items, Streams: streams}
	}
	return part(r.Items[:items], left), part(r.Items[items:], right)
}

// loader evaluates one Load.
type loader struct {
	*eval
	empty   bool   // the command's span has no versions, so no row needs a lookup
	scratch []byte // for one stored value; the batch copies it
	written uint32
}

func (e *eval) load(r *vipkvpb.LoadRequest, whole Span) (*vipkvpb.LoadResponse, error) {
	if err := cmp.Or(e.checkInRange(whole.Start), e.checkInRange(whole.End[:len(whole.End)-1])); err != nil {
		return nil, err
	}
	l := &loader{eval: e}
	lower, upper := keys.DataSpan(whole.Start, whole.End)
	errFound := errors.New("found")
	err := e.each(lower, upper, func(_, _ []byte) error { return errFound })
	if err != nil && !errors.Is(err, errFound) {
		return nil, err
	}
	l.empty = err == nil
	for _, item := range r.Items {
		if err := l.item(item); err != nil {
			return nil, err
		}
	}
	for _, s := range r.Streams {
		if err := l.stream(s); err != nil {
			return nil, err
		}
	}
	return &vipkvpb.LoadResponse{Written: l.written}, nil
}

// stored returns the newest version of a key.
func (l *loader) stored(key []byte) (foundVersion, error) {
	if l.empty {
		return foundVersion{}, nil
	}
	return l.lookup(key, 0)
}

// timestamp returns the timestamp for a row's version. It refuses one from the future, which would fail later writes.
func (l *loader) timestamp(version uint64) (proto.Timestamp, error) {
	ts := cmp.Or(proto.Timestamp(version), l.Now)
	if ts > l.Now {
		seconds := (ts.Physical()-l.Now.Physical())/1000 + 1
		return 0, rpcerr.Invalid("version", fmt.Sprintf("lies ahead of the cluster's time: check the clocks, or wait %d s", seconds))
	}
	return ts, nil
}

func (l *loader) item(item *vipkvpb.Item) error {
	ts, err := l.timestamp(item.Version)
	if err != nil || item.ExpiresMs != 0 && item.ExpiresMs <= l.Now.Physical() {
		return err
	}
	if item.ExpiresMs != 0 {
		ts = l.Now // a Walk learns only from recent versions what will expire
	}
	key := keys.Plain(l.Tenant, item.Key)
	if f, err := l.stored(key); err != nil || f.ts != 0 {
		return err
	}
	h := header{kind: kindPut, start: ts, expiry: item.ExpiresMs}
	if l.scratch, err = l.seal(h.append(l.scratch[:0]), &h, key, nil, item.Value); err != nil {
		return err
	}
	l.set(keys.Version(key, ts), l.scratch)
	l.written++
	return nil
}

func (l *loader) stream(s *vipkvpb.LoadedStream) error {
	k := streamKeys{keys.StreamPrefix(l.Tenant, s.Name)}
	for _, rec := range s.Records {
		if err := l.record(k, rec); err != nil {
			return err
		}
	}
	if loadedRows(s) == len(s.Records) {
		return nil
	}
	f, err := l.stored(k.row(rowHead))
	h := headRow{version: f.ts, size: f.size}
	if err == nil && f.ts != 0 {
		err = h.parse(f.rest)
	} else if err == nil {
		h, err = l.newHead(k, s)
	}
	if err != nil || h.deleted {
		return err
	}
	annotated, err := l.streamAnnotation(k, s.Annotation, &h)
	if err != nil {
		return err
	}
	wrote, err := l.members(k, s, &h)
	if err != nil {
		return err
	}
	former := h.hints
	if err := l.noteLoaded(k, s, &h); err != nil || !wrote && !annotated && h.hints == former && f.ts != 0 {
		return err
	}
	return l.writeHead(k, &h)
}

// newHead returns the head of a stream that has none yet.
func (l *loader) newHead(k streamKeys, s *vipkvpb.LoadedStream) (headRow, error) {
	if s.Head == nil {
		return headRow{}, rpcerr.Invalid("streams.members", "must come with the stream's head, or after it")
	}
	if !keys.Within(k.record(s.Head.LastSeq+1), l.Start, l.End) { // I5
		return headRow{}, rpcerr.Invalid("streams.head", "the stream has records after its last number")
	}
	lastVersion, err := l.timestamp(s.Head.LastVersion)
	if err != nil {
		return headRow{}, err
	}
	// No record is open: the ids of the loaded records are not remembered.
	h := headRow{last: s.Head.LastSeq, floor: s.Head.FloorSeq, savedSeq: s.Head.LastSeq, lastVersion: lastVersion,
		keepMs: s.Head.KeepMs, originalTimes: s.Head.OriginalTimes, annotated: HasAnnotations(s), marked: s.Head.NeedsThreads}
	if s.Head.KeepSet || h.keepMs != 0 {
		h.keepIssuedMs = 1 // before every request
	}
	if n := len(s.Records); n > 0 {
		l.noteNewest(&h, s.Records[n-1].TimeMs)
	}
	l.Draw(h.epoch[:])
	l.written++
	return h, nil
}

func (l *loader) record(k streamKeys, rec *vipkvpb.Record) error {
	key := k.record(rec.Seq)
	ts, err := l.timestamp(rec.Version)
	if err != nil {
		return err
	}
	f, err := l.stored(key)
	if err != nil {
		return err
	}
	if f.ts != 0 {
		// A load that is repeated may have learned of a redaction meanwhile.
		if rec.State != recordRedacted || f.ts > ts || f.kind != kindRecord {
			return nil
		}
		old, err := recordOf(&f)
		if erases := old.id.source&idSender != 0 && rec.Sender == ""; err != nil || old.state == recordRedacted && !erases {
			return err
		}
		l.drop(keys.Version(key, f.ts), f.size)
	} else if err := l.annotations(k, rec); err != nil {
		return err
	}
	stored := storedRecord{state: byte(rec.State), appended: cmp.Or(proto.Timestamp(rec.AppendedVersion), ts), timeMs: rec.TimeMs,
		quiet: rec.Quiet}
	if rec.TimeMs < 0 || rec.TimeMs > stored.appended.Physical() { // I14
		return rpcerr.Invalid("streams.records.time_ms", "is negative, or lies after the record's append")
	}
	if rec.ClientId != "" {
		stored.id = recordID{source: idClient, id: []byte(rec.ClientId)}
	}
	stored.id = stored.id.by(rec.Sender)
	if rec.State == recordRedacted && rec.Sender == "" {
		stored.erasedBefore = rec.GetErasedBefore()
	}
	content := recordContent{labels: encodeLabels(rec.Labels.GetItems()), body: rec.Body}
	if rec.State == recordRedacted {
		content.labels = content.labels.afterRedaction()
	}
	if l.scratch, err = l.appendRecord(l.scratch[:0], header{kind: kindRecord, start: ts}, key, &stored, content); err != nil {
		return err
	}
	l.set(keys.Version(key, ts), l.scratch)
	l.written++
	return nil
}
