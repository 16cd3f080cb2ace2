package mvcc_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// streamModel is the simple model of one stream.
type streamModel struct {
	records []*vipkvpb.Record // all records ever appended
	floor   uint64
	epoch   []byte
	appends []pastAppend
}

type pastAppend struct {
	req    *vipkvpb.AppendRequest
	resp   *vipkvpb.AppendResponse
	millis int64
}

var streamNames = []string{"s", "s\x00", "s\x00\x01", "t"}

type streamRun struct {
	c    *cluster
	m    map[string]*streamModel
	next uint64
}

func (s *streamRun) pick(t *rapid.T) (string, *streamModel) {
	name := streamNames[max(0, rapid.IntRange(-4, len(streamNames)-1).Draw(t, "stream"))] // mostly the first
	if s.m[name] == nil {
		s.m[name] = &streamModel{floor: 1}
	}
	return name, s.m[name]
}

func (s *streamRun) append(t *rapid.T) {
	name, m := s.pick(t)
	req := &vipkvpb.AppendRequest{Stream: []byte(name)}
	for range rapid.IntRange(1, 4).Draw(t, "records") {
		s.next++
		rec := &vipkvpb.Record{Body: fmt.Append(nil, "body ", s.next)}
		if rapid.IntRange(0, 3).Draw(t, "large") == 0 { // large enough for an id block, after which a range may be split
			rec.Body = append(rec.Body, make([]byte, 16<<10)...)
		}
		if rapid.Bool().Draw(t, "client") {
			rec.ClientId = fmt.Sprint("client ", s.next)
		}
		req.Records = append(req.Records, rec)
	}
	if rapid.Bool().Draw(t, "id") {
		req.RequestId = requestID(s.next, s.c.now.Physical()+int64(rapid.IntRange(-50, 50).Draw(t, "skew")))
	}
	last := uint64(len(m.records))
	if rapid.IntRange(0, 4).Draw(t, "expect") == 0 {
		wrong := last + 1
		req.ExpectLastSeq = &wrong
		_, err := s.c.append(req)
		if !isA[*rpcerr.StreamConflictError](err) {
			t.Fatalf("a wrong last sequence number: %v", err)
		}
		req.ExpectLastSeq, req.ExpectEpoch = &last, m.epoch
	}
	resp, err := s.c.append(req)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Duplicate || resp.FirstSeq != last+1 || resp.LastSeq != last+uint64(len(req.Records)) ||
		(m.epoch != nil && !bytes.Equal(m.epoch, resp.Epoch)) {
		t.Fatalf("append after %d: %v", last, resp)
	}
	m.epoch = resp.Epoch
	m.appends = append(m.appends, pastAppend{req, resp, s.c.now.Physical()})
	for i, rec := range req.Records {
		m.records = append(m.records, &vipkvpb.Record{
			Seq: last + 1 + uint64(i), ClientId: rec.ClientId, Body: rec.Body, Version: resp.Version,
		})
	}
}

// retry sends an append again, unchanged or with another request id.
func (s *streamRun) retry(t *rapid.T) {
	_, m := s.pick(t)
	if len(m.appends) == 0 {
		t.Skip("nothing to send again")
	}
	old := rapid.SampledFrom(m.appends).Draw(t, "append")
	now := s.c.now.Physical() + 1
	req := &vipkvpb.AppendRequest{Stream: old.req.Stream, Records: old.req.Records}
	known := old.req.RequestId != nil
	if known && rapid.Bool().Draw(t, "same id") {
		req.RequestId, req.ExpectEpoch, req.ExpectLastSeq = old.req.RequestId, old.req.ExpectEpoch, old.req.ExpectLastSeq
		if issued(req.RequestId) < now-mvcc.RequestWindowMillis {
			if _, err := s.c.append(req); !isA[*rpcerr.RequestOutsideWindowError](err) {
				t.Fatalf("an expired id: %v", err)
			}
			return
		}
	} else {
		clients := 0
		for _, rec := range old.req.Records {
			if rec.ClientId != "" {
				clients++
			}
		}
		if clients == 0 || old.millis < now-mvcc.RequestWindowMillis {
			t.Skip("not a duplicate")
		}
		if clients < len(req.Records) || rapid.Bool().Draw(t, "mangled") {
			s.next++
			req.Records = append(slices.Clone(req.Records), &vipkvpb.Record{ClientId: fmt.Sprint("client ", s.next)})
			if _, err := s.c.append(req); !isA[*rpcerr.StreamConflictError](err) {
				t.Fatalf("some of the client ids are there: %v", err)
			}
			return
		}
		req.RequestId = requestID(1<<40+s.next, now)
	}
	resp, err := s.c.append(req)
	if err != nil || !resp.Duplicate || resp.FirstSeq != old.resp.FirstSeq || resp.LastSeq != old.resp.LastSeq ||
		(resp.Version != old.resp.Version && resp.Version != 0) || !bytes.Equal(resp.Epoch, old.resp.Epoch) {
		t.Fatalf("sent again: %v, %v; recorded %v", resp, err, old.resp)
	}
}

// amend replaces or redacts a readable record, or checks that this fails.
func (s *streamRun) amend(t *rapid.T) {
	name, m := s.pick(t)
	if m.floor > uint64(len(m.records)) {
		t.Skip("no record can be read")
	}
	seq := uint64(rapid.IntRange(int(m.floor), len(m.records)).Draw(t, "seq"))
	rec := m.records[seq-1]
	appended := max(rec.AppendedVersion, rec.Version)
	if rec.AppendedVersion != 0 {
		appended = rec.AppendedVersion
	}
	if rapid.IntRange(0, 3).Draw(t, "redact") == 0 {
		resp, err := s.c.redact(&vipkvpb.RedactRequest{Stream: []byte(name), Seq: seq})
		if err != nil || (resp.Version == rec.Version) != (rec.State == vipkvpb.RecordState_RECORD_REDACTED) {
			t.Fatalf("redact %v: %v, %v", rec, resp, err)
		}
		m.records[seq-1] = &vipkvpb.Record{Seq: seq, ClientId: rec.ClientId, Version: resp.Version,
			State: vipkvpb.RecordState_RECORD_REDACTED, AppendedVersion: appended}
		return
	}
	s.next++
	req := &vipkvpb.ReplaceRequest{Stream: []byte(name), Seq: seq, Body: fmt.Append(nil, "other ", s.next),
		IfVersion: rec.Version + uint64(rapid.IntRange(0, 1).Draw(t, "wrong")), RequestId: requestID(s.next, s.c.now.Physical())}
	resp, err := s.c.replace(req)
	switch {
	case rec.State == vipkvpb.RecordState_RECORD_REDACTED:
		if !isA[*rpcerr.StreamConflictError](err) {
			t.Fatalf("replace a redacted record: %v, %v", resp, err)
		}
		return
	case req.IfVersion != rec.Version:
		if !isA[*rpcerr.ConditionFailedError](err) {
			t.Fatalf("replace another version: %v, %v", resp, err)
		}
		return
	case err != nil:
		t.Fatal(err)
	}
	again, err := s.c.replace(req)
	if err != nil || !again.Duplicate || again.Version != resp.Version {
		t.Fatalf("replace, sent again: %v, %v", again, err)
	}
	m.records[seq-1] = &vipkvpb.Record{Seq: seq, ClientId: rec.ClientId, Body: req.Body, Version: resp.Version,
		State: vipkvpb.RecordState_RECORD_REPLACED, AppendedVersion: appended}
}

// list pages through the streams with a common prefix.
func (s *streamRun) list(t *rapid.T) {
	req := &vipkvpb.ListRequest{Limit: uint32(rapid.IntRange(1, 3).Draw(t, "limit"))}
	req.Prefix = []byte(rapid.SampledFrom([]string{"", "s", "s\x00", "t", "u"}).Draw(t, "prefix"))
	var got, want []string
	for more := true; more; {
		resp, err := s.c.list(req)
		if err != nil || len(resp.Streams) > int(req.Limit) {
			t.Fatalf("list %v: %v, %v", req, resp, err)
		}
		for _, stream := range resp.Streams {
			got, req.After = append(got, string(stream.Stream)), stream.Stream
			s.m[string(stream.Stream)].checkHead(t, stream.Head)
		}
		more = resp.More
	}
	for _, name := range streamNames {
		if m := s.m[name]; m != nil && len(m.records) > 0 && bytes.HasPrefix([]byte(name), req.Prefix) {
			want = append(want, name)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("list %q: %q, want %q", req.Prefix, got, want)
	}
}

func (s *streamRun) truncate(t *rapid.T) {
	name, m := s.pick(t)
	req := &vipkvpb.TruncateRequest{Stream: []byte(name)}
	req.BeforeSeq = uint64(rapid.IntRange(1, len(m.records)+2).Draw(t, "before"))
	if req.BeforeSeq > uint64(len(m.records))+1 {
		if _, err := s.c.truncate(req); !isA[*rpcerr.StreamConflictError](err) {
			t.Fatalf("truncate before %d of %d records: %v", req.BeforeSeq, len(m.records), err)
		}
		return
	}
	m.floor = max(m.floor, req.BeforeSeq)
	p, err := mvcc.NewTruncatePlan(testTenant, req)
	if err != nil {
		t.Fatal(err)
	}
	cmd, _ := p.Next()
	resp, err := s.c.step(cmd)
	if err != nil || p.Answer(resp) != nil || p.Response().FloorSeq != m.floor {
		t.Fatalf("truncate before %d: %v, %v, want %d", req.BeforeSeq, resp, err, m.floor)
	}
	if rapid.IntRange(0, 2).Draw(t, "crash") == 0 {
		return // the records stay below the floor, where no read sees them
	}
	if err := s.c.run(p, nil); err != nil {
		t.Fatal(err)
	}
	lower := keys.StreamRecord(testTenant, req.Stream, 0)
	if n := s.c.store.Bytes(lower, keys.StreamRecord(testTenant, req.Stream, min(req.BeforeSeq, m.floor))); n != 0 {
		t.Fatalf("%d bytes are left below %d", n, req.BeforeSeq)
	}
}

func (s *streamRun) head(t *rapid.T) {
	name, m := s.pick(t)
	h, err := s.c.head(name)
	if err != nil {
		t.Fatal(err)
	}
	m.checkHead(t, h)
}

func (m *streamModel) checkHead(t *rapid.T, h *vipkvpb.HeadResponse) {
	n := len(m.records)
	if h.Exists != (n > 0) || h.LastSeq != uint64(n) || h.FloorSeq != m.floor || !bytes.Equal(h.Epoch, m.epoch) {
		t.Fatalf("head %v, want last %d, floor %d", h, n, m.floor)
	}
	if n > 0 && h.LastVersion != m.appends[len(m.appends)-1].resp.Version {
		t.Fatalf("head %v, want version %d", h, m.appends[len(m.appends)-1].resp.Version)
	}
}

// page returns the expected result of a Read without concurrent changes.
func (m *streamModel) page(r *vipkvpb.ReadRequest) (seqs []uint64, more bool) {
	limit, bytesLeft := 100, mvcc.MaxPageBytes
	if r.Limit != 0 {
		limit = int(r.Limit)
	}
	if r.MaxBytes != 0 {
		bytesLeft = int(r.MaxBytes)
	}
	list := slices.Clone(m.records)
	if r.Reverse {
		slices.Reverse(list)
	}
	for _, rec := range list {
		if rec.Seq < m.floor || rec.Seq <= r.AfterSeq || (r.BeforeSeq != 0 && rec.Seq >= r.BeforeSeq) {
			continue
		}
		bytesLeft -= len(rec.ClientId) + len(rec.Body) + 16
		if len(seqs) == limit || (bytesLeft < 0 && len(seqs) > 0) {
			return seqs, true
		}
		seqs = append(seqs, rec.Seq)
	}
	return seqs, false
}

func (s *streamRun) drawRead(t *rapid.T, name string, m *streamModel) *vipkvpb.ReadRequest {
	n := len(m.records)
	return &vipkvpb.ReadRequest{
		Stream: []byte(name), Reverse: rapid.Bool().Draw(t, "reverse"),
		AfterSeq:  uint64(rapid.SampledFrom([]int{0, 0, 1, n / 2, n, n + 3}).Draw(t, "after")),
		BeforeSeq: uint64(rapid.SampledFrom([]int{0, 0, 1, n / 2, n, n + 3}).Draw(t, "before")),
		Limit:     uint32(rapid.SampledFrom([]int{0, 1, 2, 5}).Draw(t, "limit")),
		MaxBytes:  uint32(rapid.SampledFrom([]int{0, 1, 40, 100}).Draw(t, "max")),
	}
}

func (m *streamModel) checkRecords(t *rapid.T, records []*vipkvpb.Record) (seqs []uint64) {
	for _, rec := range records {
		if rec.Seq == 0 || rec.Seq > uint64(len(m.records)) {
			t.Fatalf("record %d was never appended", rec.Seq)
		}
		want := m.records[rec.Seq-1]
		if !proto.Equal(rec, want) {
			t.Fatalf("record %v, want %v", rec, want)
		}
		seqs = append(seqs, rec.Seq)
	}
	return seqs
}

func (s *streamRun) read(t *rapid.T) {
	name, m := s.pick(t)
	req := s.drawRead(t, name, m)
	resp, err := s.c.read(req, nil)
	if !req.Reverse && req.AfterSeq > 0 && req.AfterSeq+1 < m.floor {
		if !isA[*rpcerr.BelowFloorError](err) {
			t.Fatalf("read %v below the floor %d: %v, %v", req, m.floor, resp, err)
		}
		return
	}
	if err != nil {
		t.Fatalf("read %v: %v", req, err)
	}
	m.checkHead(t, resp.Head)
	want, more := m.page(req)
	if got := m.checkRecords(t, resp.Records); !slices.Equal(got, want) || resp.More != more {
		t.Fatalf("read %v: %v %v, want %v %v", req, got, resp.More, want, more)
	}
	if encoded, err := s.c.readEncoded(req); err != nil || !proto.Equal(received(t, encoded), resp) {
		t.Fatalf("read %v encoded: %v, %v, want %v", req, encoded, err, resp)
	}
}

// readDuring reads while records are appended and truncated between the commands of the plan. The page must have no gap
// and begin at the right record.
func (s *streamRun) readDuring(t *rapid.T) {
	name, m := s.pick(t)
	req := s.drawRead(t, name, m)
	before := m.floor
	resp, err := s.c.read(req, func() {
		switch rapid.IntRange(0, 3).Draw(t, "meanwhile") {
		case 0:
			cut := min(m.floor+2, uint64(len(m.records))+1)
			if _, err := s.c.truncate(&vipkvpb.TruncateRequest{Stream: []byte(name), BeforeSeq: cut}); err != nil {
				t.Fatal(err)
			}
			m.floor = max(m.floor, cut)
		case 1:
			s.append(t)
		case 2:
			s.split(t)
		}
	})
	if isA[*rpcerr.BelowFloorError](err) && req.AfterSeq+1 < m.floor {
		return
	}
	if isA[*rpcerr.ThrottledError](err) && m.floor > before+3 { // four truncations have overtaken it
		return
	}
	if err != nil {
		t.Fatalf("read %v: %v", req, err)
	}
	seqs := m.checkRecords(t, resp.Records)
	for i, seq := range seqs {
		if i > 0 && ((req.Reverse && seq != seqs[i-1]-1) || (!req.Reverse && seq != seqs[i-1]+1)) {
			t.Fatalf("read %v: a hole in %v", req, seqs)
		}
		if seq < before {
			t.Fatalf("read %v: %v, below the floor %d", req, seqs, before)
		}
	}
	if !resp.More && len(seqs) > 0 && !req.Reverse && req.BeforeSeq == 0 && seqs[len(seqs)-1] != resp.Head.LastSeq {
		t.Fatalf("read %v: %v ends before %d, and there is no more", req, seqs, resp.Head.LastSeq)
	}
}

func (s *streamRun) split(t *rapid.T) {
	name, m := s.pick(t)
	key := rapid.SampledFrom([]func() []byte{
		func() []byte {
			n := rapid.IntRange(0, len(m.records)+2).Draw(t, "seq")
			return keys.StreamRecord(testTenant, []byte(name), uint64(n))
		},
		func() []byte { return keys.StreamTail(testTenant, []byte(name)) },
		func() []byte { return append(keys.StreamTail(testTenant, []byte(name)), "c/id"...) },
		func() []byte { return keys.StreamPrefix(testTenant, []byte(name)) },
	}).Draw(t, "where")()
	s.c.split(key)
}

func TestStreamsAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &streamRun{c: newCluster(), m: map[string]*streamModel{}}
		for range rapid.IntRange(0, 8).Draw(t, "before") {
			s.append(t)
			s.split(t)
		}
		t.Repeat(map[string]func(*rapid.T){
			"append": s.append, "append2": s.append, "retry": s.retry, "truncate": s.truncate, "head": s.head,
			"amend": s.amend, "list": s.list, "rotate": s.c.rotateAndCheck,
			"read": s.read, "read2": s.read, "readDuring": s.readDuring, "split": s.split,
			"wait": func(t *rapid.T) {
				s.c.tick(int64(rapid.SampledFrom([]int{1, 60_000, 300_000, 700_000}).Draw(t, "millis")))
			},
			"": s.check,
		})
	})
}

func (s *streamRun) check(t *rapid.T) { s.c.checkWindows(t) }

// checkWindows compares the bytes of each stream's id blocks with the number in its head.
func (c *cluster) checkWindows(t rapid.TB) {
	for _, name := range streamNames {
		tail := keys.StreamTail(testTenant, []byte(name))
		window, stored := int64(0), int64(-1)
		c.store.Each(func(key, value []byte) {
			k, _, err := keys.ParseData(key)
			if err != nil || !bytes.HasPrefix(k, tail) {
				return
			}
			switch k[len(tail)] {
			case 'h':
				stored = mvcc.HeadBlocks(value)
			case 'w':
				window += int64(len(key) + len(value))
			}
		})
		if stored >= 0 && stored != window {
			t.Fatalf("stream %q: its head says %d bytes of id blocks, there are %d", name, stored, window)
		}
	}
}

func record(client, body string) *vipkvpb.Record {
	return &vipkvpb.Record{ClientId: client, Body: []byte(body)}
}

// If a stream's tail has no room for more ids, it refuses records and says when there will be room.
func TestTailFull(t *testing.T) {
	c := newCluster()
	req := &vipkvpb.AppendRequest{Stream: []byte("s")}
	for i := range 200 {
		req.Records = append(req.Records, record(fmt.Sprint(i), ""))
	}
	if _, err := c.append(req); err != nil {
		t.Fatal(err)
	}
	c.store.Each(func(key, value []byte) {
		if full, ok := mvcc.WithHeadBlocks(key, value, mvcc.TailBytesMax-100); ok {
			c.store.Set(key, full)
		}
	})
	c.windows = map[string]*mvcc.Window{}
	c.tick(1000)
	for i := range req.Records {
		req.Records[i].ClientId += "/2"
	}
	var full *rpcerr.TailFullError
	if _, err := c.append(req); !isAs(err, &full) {
		t.Fatal(err)
	}
	if full.Bytes > mvcc.TailBytesMax || full.RetryAfterMs < mvcc.RequestWindowMillis {
		t.Fatalf("%v", full)
	}
	c.tick(full.RetryAfterMs)
	if resp, err := c.append(req); err != nil || resp.Duplicate {
		t.Fatalf("after the time it was told: %v, %v", resp, err)
	}
}

// A stream takes 1,000 records a second, each with its own id, for longer than ids are remembered. To be fast, the test
// uses a tenth of the records and of the room. Retries of truncated records are detected too.
func TestBusyStreamIsNotRefused(t *testing.T) {
	c := newCluster()
	const rate = 100
	second := func(n int) *vipkvpb.AppendRequest {
		req := &vipkvpb.AppendRequest{Stream: []byte("s")}
		for i := range rate {
			req.Records = append(req.Records, record(fmt.Sprint(n, "/", i), ""))
		}
		return req
	}
	for n := range 700 {
		c.tick(1000)
		resp, err := c.append(second(n))
		if err != nil || resp.Duplicate || resp.LastSeq != uint64(n+1)*rate {
			t.Fatalf("second %d: %v, %v", n, resp, err)
		}
		if _, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: resp.LastSeq - 9}); err != nil {
			t.Fatal(err)
		}
		again := n - n%600
		if resp, err := c.append(second(again)); err != nil || !resp.Duplicate || resp.FirstSeq != uint64(again)*rate+1 {
			t.Fatalf("second %d, sent again after %d s: %v, %v", again, n-again, resp, err)
		}
	}
	if n := c.bytes[0]; n > mvcc.TailBytesMax/10 {
		t.Fatalf("the stream takes %d bytes, more than a tenth of the room of a tail", n)
	}
}

// Each record repeats the name of its stream: 21 KB of empty records must not become 21 MB of log.
func TestLongNamesArePaidFor(t *testing.T) {
	c := newCluster()
	req := &vipkvpb.AppendRequest{Stream: make([]byte, 1024), Records: make([]*vipkvpb.Record, mvcc.MaxAppendRecords)}
	for i := range req.Records {
		req.Records[i] = &vipkvpb.Record{}
	}
	if _, err := c.append(req); !isA[*rpcerr.TooLargeError](err) {
		t.Fatalf("got %v", err)
	}
	req.Stream = []byte("a room with a usual name")
	if _, err := c.append(req); err != nil {
		t.Fatal(err)
	}
	req.Stream, req.Records = bytes.Repeat([]byte("x"), 1024), req.Records[:900] // 5 KB would write 1 MB
	if _, err := c.append(req); !isA[*rpcerr.TooLargeError](err) {
		t.Fatalf("empty records in a stream with a long name: %v", err)
	}
}

// All writes to a stream latch the same single key: longer spans would each be compared with every waiting command.
func TestStreamWritesLatchOneKey(t *testing.T) {
	name := []byte("s")
	for _, req := range []*mvcc.Request{
		{Message: &vipkvpb.AppendRequest{
			Stream: name, Records: []*vipkvpb.Record{{}}}},
		{Message: &vipkvpb.TruncateRequest{Stream: name, BeforeSeq: 9}},
		{Message: &vipkvpb.ReplaceRequest{
			Stream: name, Seq: 9, IfVersion: 1}},
		{Message: &vipkvpb.RedactRequest{Stream: name, Seq: 9}},
	} {
		cmd, err := mvcc.Parse(*req)
		if err != nil {
			t.Fatal(err)
		}
		spans, want := cmd.Spans, keys.StreamHead(0, name)
		if len(spans) != 1 || !bytes.Equal(spans[0].Start, want) || !bytes.Equal(spans[0].End, append(want, 0)) || !spans[0].Write {
			t.Errorf("%v latches %v", req, spans)
		}
	}
}

func TestAppendRefusals(t *testing.T) {
	c := newCluster()
	twice := &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record("a", ""), record("a", "")}}
	if _, err := c.append(twice); !isA[*rpcerr.InvalidArgumentError](err) {
		t.Fatalf("a client id twice: %v", err)
	}
	epoch := &vipkvpb.AppendRequest{
		Stream: []byte("s"), Records: []*vipkvpb.Record{record("a", "")}, ExpectEpoch: make([]byte, 16),
	}
	if _, err := c.append(epoch); !isA[*rpcerr.StreamConflictError](err) {
		t.Fatalf("an epoch of a stream that is not there: %v", err)
	}
	id := requestID(1, c.now.Physical())
	if _, err := c.append(&vipkvpb.AppendRequest{
		Stream: []byte("s"), Records: []*vipkvpb.Record{record("a", "1"), record("b", "2")}, RequestId: id,
	}); err != nil {
		t.Fatal(err)
	}
	for name, records := range map[string][]*vipkvpb.Record{
		"another order": {record("b", "2"), record("a", "1")},
		"another body":  {record("a", "1"), record("b", "3")},
		"one more":      {record("a", "1"), record("b", "2"), record("c", "3")},
		"one anonymous": {record("a", "1"), record("", "2")},
	} {
		_, err := c.append(&vipkvpb.AppendRequest{Stream: []byte("s"), Records: records})
		var conflict *rpcerr.StreamConflictError
		if !isAs(err, &conflict) || conflict.LastSeq != 2 || len(conflict.Epoch) != 16 {
			t.Fatalf("%s: %v", name, err)
		}
	}
	first := &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record("", "1")}, RequestId: id}
	if _, err := c.append(first); err != nil {
		t.Fatal(err)
	}
	other := &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record("", "2")}, RequestId: id}
	if _, err := c.append(other); !isA[*rpcerr.RequestReusedError](err) {
		t.Fatalf("another record under the same request id: %v", err)
	}
}

// An Append of known client ids with empty bodies made the node decrypt all the bodies that it had under these ids.
func TestConflictingAppendStopsAtTheFirstDifference(t *testing.T) {
	c := newCluster()
	const many = 100
	first, other := requestID(1, c.now.Physical()), requestID(2, c.now.Physical())
	id := first
	send := func(change func(int, *vipkvpb.Record)) (*vipkvpb.AppendResponse, error) {
		req := &vipkvpb.AppendRequest{Stream: []byte("s"), RequestId: id}
		for i := range many {
			r := record(fmt.Sprint(i), "a long body")
			if i == many-1 {
				r.ClientId = "" // identified by the request id
			}
			change(i, r)
			req.Records = append(req.Records, r)
		}
		c.opened = 0
		return c.append(req)
	}
	if resp, err := send(func(int, *vipkvpb.Record) {}); err != nil || resp.Duplicate || c.opened != 0 {
		t.Fatalf("%v, %v, after opening %d bodies", resp, err, c.opened)
	}
	if resp, err := send(func(int, *vipkvpb.Record) {}); err != nil || !resp.Duplicate || c.opened != many {
		t.Errorf("the same again: %v, %v, after opening %d bodies", resp, err, c.opened)
	}
	for name, change := range map[string]func(int, *vipkvpb.Record){
		"empty bodies": func(_ int, r *vipkvpb.Record) { r.Body = nil },
		"a new record before the others": func(i int, r *vipkvpb.Record) {
			if i == 0 {
				r.ClientId = "new"
			}
		},
	} {
		if _, err := send(change); !isA[*rpcerr.RequestReusedError](err) || c.opened != 1 {
			t.Errorf("%s: %v, after opening %d bodies", name, err, c.opened)
		}
		id = other
		if _, err := send(change); !isA[*rpcerr.StreamConflictError](err) || c.opened != 1 {
			t.Errorf("%s, in another request: %v, after opening %d bodies", name, err, c.opened)
		}
		id = first
	}
}

// A client that stamps each attempt with a time of its own, as field 2 of RequestId once was, appends once:
// the id alone says which request it is.
func TestSameIDWithAnotherAttemptsTimeIsNotAppendedTwice(t *testing.T) {
	c := newCluster()
	id := requestID(1, c.now.Physical())
	for attempt := range 3 {
		c.tick(1000)
		stamped := proto.CloneOf(id)
		stamped.ProtoReflect().SetUnknown(protowire.AppendVarint(
			protowire.AppendTag(nil, 2, protowire.VarintType), uint64(c.now.Physical())))
		resp, err := c.append(&vipkvpb.AppendRequest{
			Stream: []byte("s"), Records: []*vipkvpb.Record{record("", "once")}, RequestId: stamped,
		})
		if err != nil || resp.Duplicate != (attempt > 0) || resp.LastSeq != 1 {
			t.Fatalf("attempt %d: %v, %v", attempt+1, resp, err)
		}
	}
}

// A client id can be used again when the window has passed, even if its id block still exists.
func TestClientIDAfterTheWindow(t *testing.T) {
	c := newCluster()
	req := &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record("a", "1")}}
	if _, err := c.append(req); err != nil {
		t.Fatal(err)
	}
	c.tick(mvcc.RequestWindowMillis + mvcc.RequestAheadMillis + 10)
	if resp, err := c.append(req); err != nil || resp.Duplicate || resp.FirstSeq != 2 {
		t.Fatalf("%v, %v", resp, err)
	}
	c.checkWindows(t)
	c.tick(mvcc.RequestAheadMillis)
	other := &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record("b", "2")}}
	if _, err := c.append(other); err != nil {
		t.Fatal(err)
	}
	c.checkWindows(t)
	if resp, err := c.append(req); err != nil || !resp.Duplicate || resp.FirstSeq != 2 {
		t.Fatalf("%v, %v", resp, err)
	}
}

// A client id is forgotten when the window has passed, even if its record was truncated, and whether or not the leader
// has the stream's window in memory. Otherwise a new record with a reused client id would be taken for a duplicate.
func TestClientIDOfATruncatedRecordIsForgotten(t *testing.T) {
	const remember = mvcc.RequestWindowMillis + mvcc.RequestAheadMillis
	for _, lose := range []bool{false, true} {
		for _, pause := range []int64{remember - 1000, remember + 10} { // until the id is saved in a block, and again
			c := newCluster()
			add := func(id, body string) *vipkvpb.AppendResponse {
				t.Helper()
				c.steps = 0 // keeps the window
				if lose {
					c.windows = map[string]*mvcc.Window{}
				}
				resp, err := c.append(&vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{record(id, body)}})
				if err != nil {
					t.Fatal(err)
				}
				return resp
			}
			add("daily", "monday")
			c.tick(pause)
			add("", string(make([]byte, 16<<10)))
			c.steps = 0
			if _, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 2}); err != nil {
				t.Fatal(err)
			}
			c.tick(pause)
			if resp := add("daily", "tuesday"); resp.Duplicate {
				t.Errorf("after 2 times %d ms, window lost %v: %v", pause, lose, resp)
			}
		}
	}
}

func TestLongTruncateGoesInSteps(t *testing.T) {
	c := newCluster()
	req := &vipkvpb.AppendRequest{Stream: []byte("s")}
	for range mvcc.MaxAppendRecords {
		req.Records = append(req.Records, record("", "x"))
	}
	for range 3 {
		if _, err := c.append(req); err != nil {
			t.Fatal(err)
		}
	}
	c.split(keys.StreamRecord(testTenant, []byte("s"), 12_000))
	c.steps = 0
	resp, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 29_990})
	if err != nil || resp.FloorSeq != 29_990 {
		t.Fatalf("%v, %v", resp, err)
	}
	if c.steps < 4 || c.steps > 6 {
		t.Fatalf("%d commands", c.steps)
	}
	got, err := c.read(&vipkvpb.ReadRequest{Stream: []byte("s")}, nil)
	if err != nil || len(got.Records) != 11 || got.Records[0].Seq != 29_990 {
		t.Fatalf("%v, %v", got.GetHead(), err)
	}
}

// The time of a client id is refused when it is too old, or more than a second ahead, and the error says that it is not
// the request id's: a new request id would not help.
func TestTimeOfAClientID(t *testing.T) {
	c := newCluster()
	for after, refused := range map[int64]bool{
		1000: false, 1001: true, -mvcc.RequestWindowMillis: false, -mvcc.RequestWindowMillis - 1: true,
	} {
		now := c.now.Physical() + 1 // the next command's
		r := record(fmt.Sprint(after), "body")
		r.ClientIdMs = now + after
		_, err := c.append(&vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{r}})
		var outside *rpcerr.RequestOutsideWindowError
		if isAs(err, &outside) != refused || (refused && !outside.ClientId) {
			t.Errorf("made %d ms after now: %v", after, err)
		}
	}
}
