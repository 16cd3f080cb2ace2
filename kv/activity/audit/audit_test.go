package audit

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

func testKey() Key { return NewKey([]byte("the pepper of the tests")) }

// memStream is the stream of node 1.
type memStream struct {
	sync.Mutex
	bodies     [][]byte
	versions   map[int]uint64 // of the appended bodies
	expired    uint64         // the number of bodies below the floor
	read       int            // records
	down, mute atomic.Bool    // mute: an append succeeds, and its answer is lost
}

func (s *memStream) Available() bool { return !s.down.Load() }

func (s *memStream) Append(_ context.Context, req *vipkvpb.AppendRequest, _ time.Duration) (*vipkvpb.AppendResponse, error) {
	s.Lock()
	defer s.Unlock()
	if req.GetExpectLastSeq() != uint64(len(s.bodies)) {
		return nil, errors.New("conflict")
	}
	if s.versions == nil {
		s.versions = map[int]uint64{}
	}
	for _, r := range req.Records {
		s.versions[len(s.bodies)] = uint64(proto.MakeTimestamp(time.Now().UnixMilli(), 0))
		s.bodies = append(s.bodies, r.Body)
	}
	if s.mute.Swap(false) {
		return nil, context.DeadlineExceeded
	}
	return &vipkvpb.AppendResponse{LastSeq: uint64(len(s.bodies))}, nil
}

func (s *memStream) Read(_ context.Context, req *vipkvpb.ReadRequest) (*vipkvpb.ReadResponse, error) {
	s.Lock()
	defer s.Unlock()
	if !req.Reverse && req.AfterSeq > 0 && req.AfterSeq < s.expired {
		return nil, &rpcerr.BelowFloorError{BelowFloor: &vipkvpb.BelowFloor{FloorSeq: s.expired + 1}}
	}
	var all []*vipkvpb.Record
	for i, body := range s.bodies {
		if seq := uint64(i + 1); seq > max(req.AfterSeq, s.expired) && (req.BeforeSeq == 0 || seq < req.BeforeSeq) {
			if all = append(all, &vipkvpb.Record{Seq: seq, Body: body, Version: s.versions[i]}); body == nil {
				all[len(all)-1].State = vipkvpb.RecordState_RECORD_REDACTED
			}
		}
	}
	if req.Reverse {
		slices.Reverse(all)
	}
	s.read += min(len(all), int(req.Limit))
	return &vipkvpb.ReadResponse{Records: all[:min(len(all), int(req.Limit))], More: len(all) > int(req.Limit),
		Head: &vipkvpb.HeadResponse{LastSeq: uint64(len(s.bodies)), FloorSeq: s.expired + 1}}, nil
}

func (s *memStream) List(context.Context, *vipkvpb.ListRequest) (*vipkvpb.ListResponse, error) {
	return &vipkvpb.ListResponse{Streams: []*vipkvpb.NamedHead{{Stream: streamOf(1)}}}, nil
}

// testNode is one run of node 1.
type testNode struct {
	*Service
	t    testing.TB
	stop func()
}

func start(t testing.TB, dir Dir, stream *memStream) *testNode {
	l, err := Open(Config{Node: 1, Dir: dir, Key: testKey(), Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Registerer: prometheus.NewRegistry(), ClusterVersion: version.Fixed(version.Corrections)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = l.Run(ctx) })
	wg.Go(func() { _ = l.Copy(ctx, stream) })
	n := &testNode{&Service{Log: l, Streams: stream}, t, func() { cancel(); wg.Wait() }}
	t.Cleanup(n.stop)
	return n
}

func (n *testNode) change(tenant string, mends bool) error {
	a := act.Act{Kind: act.Admin, Name: "CreateTenant", Tenant: tenant}
	var err error
	if a.Of, err = n.Log.Begin(n.t.Context(), a, mends); err == nil {
		a.Outcome = act.OK
		n.Log.Record(a)
	}
	return err
}

func (n *testNode) mustChange(tenants ...string) {
	for _, name := range tenants {
		if err := n.change(name, false); err != nil {
			n.t.Fatal(err)
		}
	}
}

func (n *testNode) verify() *Report {
	pass(2 * time.Second)
	report, err := VerifyCluster(n.t.Context(), n, n.files())
	if err != nil {
		n.t.Fatal(err)
	}
	return report
}

func (n *testNode) list(f Filter) []Record {
	records, err := List(n.t.Context(), n, f)
	if err != nil {
		n.t.Fatal(err)
	}
	return records
}

func pass(d time.Duration) { <-time.After(d) }

// want compares the findings with "kind: part of the text".
func want(t *testing.T, what string, report *Report, findings ...string) {
	t.Helper()
	if !slices.EqualFunc(report.Findings, findings, func(f Finding, want string) bool {
		kind, text, _ := strings.Cut(want, ": ")
		return f.Kind == kind && strings.Contains(f.Text, text)
	}) {
		t.Errorf("%s: got %v, want %q", what, report.Findings, findings)
	}
}

func verifyExport(content []byte, key Key) (*Report, error) {
	return VerifyExport(bytes.NewReader(content), "export", func(lines [][]byte) (*vipkvpb.AuditPage, error) {
		return key.Check(lines), nil
	})
}

func joined(lines [][]byte) []byte { return append(bytes.Join(lines, []byte("\n")), '\n') }

// tampering changes the lines of a run with the records 1 to 7.
type tampering struct {
	edit func([][]byte) [][]byte
	want string
}

func tamperings() []tampering {
	return []tampering{
		{func(l [][]byte) [][]byte { l[3] = bytes.Replace(l[3], []byte("beta"), []byte("bet"), 1); return l }, "changed: /4 of node 1"},
		{func(l [][]byte) [][]byte { return slices.Delete(l, 3, 4) }, "removed: /4 of node 1 is missing"},
		{func(l [][]byte) [][]byte { return l[1:] }, "removed: /1 of node 1 is missing"},
		{func(l [][]byte) [][]byte { l[3], l[4] = l[4], l[3]; return l }, "reordered: /4 of node 1 comes after"},
		{func(l [][]byte) [][]byte { return slices.Insert(l, 5, l[2]) }, "repeated: /3 of node 1"},
		{func(l [][]byte) [][]byte { return l[:6] }, "cut-off: /7 of node 1 is missing"},
		{func(l [][]byte) [][]byte { return slices.Insert(l, 2, []byte("{")) }, "changed: not an audit record"},
	}
}

func TestVerifyNamesEachTampering(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, stream := Dir{engine.MemFS(), "data/audit"}, &memStream{}
		n := start(t, dir, stream)
		n.mustChange("acme", "beta", "gamma")
		want(t, "untouched", n.verify())
		var export bytes.Buffer
		if records, err := Export(t.Context(), n, &export, spool(t)); records != 7 || err != nil {
			t.Fatal(records, err)
		}
		names, _, _ := dir.Names()
		original := slices.Clone(stream.bodies)
		setFile := func(lines [][]byte) {
			if err := engine.WriteFile(dir.FS, dir.FS.PathJoin(dir.Path, names[0]), joined(lines)); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range tamperings() {
			edited := c.edit(slices.Clone(original))
			setFile(edited)
			want(t, "file", n.verify(), c.want)
			setFile(original)
			stream.bodies = edited
			want(t, "stream", n.verify(), c.want)
			stream.bodies = original
			report, err := verifyExport(joined(append(Lines(export.Bytes())[:1], edited...)), testKey())
			if err != nil {
				t.Fatal(err)
			}
			want(t, "export", report, c.want)
		}
		report, _ := verifyExport(joined(original), testKey())
		want(t, "export without its manifest", report, "removed: manifest")

		n.stop()
		stream.bodies = original // the record of the stop may or may not have been copied
		setFile(original[:5])
		want(t, "cut off while stopped", start(t, dir, stream).verify(), "cut-off: /7 of node 1 are missing; the cluster's copy")
	})
}

func TestARemovedRunIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := Dir{engine.MemFS(), "audit"}
		for range 3 {
			start(t, dir, &memStream{}).stop()
		}
		names, _, _ := dir.Names()
		if err := dir.FS.Remove("audit/" + names[1]); err != nil {
			t.Fatal(err)
		}
		report, _ := VerifyFiles(func(after string) (*vipkvpb.AuditPage, error) { return dir.Page(testKey(), after) })
		want(t, "files", report, "cut-off: the node's next start")
	})
}

func TestAChangeIsRecordedBeforeAPowerFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, stream := engine.NewCrashableMemFS(), &memStream{}
		stream.down.Store(true) // the majority is lost
		n := start(t, Dir{disk, "audit"}, stream)
		if _, err := n.Log.Begin(t.Context(), act.Act{Kind: act.Admin, Name: "DeleteTenant"}, false); err != nil {
			t.Fatal(err)
		}
		after := disk.CrashClone()
		n.stop()
		stream.down.Store(false)
		stream.mute.Store(true)
		n = start(t, Dir{after, "audit"}, stream)
		want(t, "after the crash", n.verify())
		if got := n.list(Filter{Kinds: []string{"admin"}}); len(got) != 1 || got[0].Outcome != act.Started {
			t.Errorf("got %+v", got)
		}
	})
}

func TestAFullDiskAllowsOnlyWhatMendsIt(t *testing.T) {
	for _, op := range []faultfs.FaultOp{faultfs.FaultWrite, faultfs.FaultSync} {
		synctest.Test(t, func(t *testing.T) {
			var full atomic.Bool
			full.Store(true)
			fs := faultfs.InjectFS(engine.MemFS(), faultfs.FaultRule{Ops: op, Active: full.Load, Err: syscall.ENOSPC})
			n := start(t, Dir{fs, "audit"}, &memStream{})
			if err := n.change("refused", false); err == nil || !strings.Contains(err.Error(), "no space") {
				t.Errorf("a change: %v", err)
			}
			if err := n.change("mends", true); err != nil {
				t.Error(err)
			}
			for range pendingMax {
				n.Log.Record(act.Act{Kind: act.Admin, Name: "Filler"})
			}
			if err := n.change("mends", true); err != nil {
				t.Error(err)
			}
			full.Store(false)
			want(t, "with space again", n.verify())
			if got := n.list(Filter{Tenant: "mends"}); len(got) != 2 || got[1].Outcome != act.OK {
				t.Errorf("got %+v", got)
			}
			if got := n.list(Filter{Limit: 1}); got[0].Act != "LoseRecords" || got[0].Repeats < pendingMax/2 {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestAFloodOfDenialsIsCountedInFewRecords(t *testing.T) {
	c, now := newCounter(), time.Now()
	var records, counted, sent uint64
	sumUp := func(all bool) {
		for _, r := range c.due(now, all) {
			records, counted = records+1, counted+r.Repeats
		}
	}
	for second := range 24 * 3600 {
		now = now.Add(time.Second)
		for _, host := range []int{second, second % 300} {
			if sent++; c.add(act.Act{Kind: act.Denial, Name: "Get", Credential: fmt.Sprint(second % 7),
				From: fmt.Sprintf("[fd00::%x]:1", host)}, now) {
				records, counted = records+1, counted+1
			}
		}
		if second%10 == 0 {
			sumUp(false)
		}
	}
	if !c.add(act.Act{Kind: act.Denial, Name: "DeleteTenant", Role: "viewer"}, now) {
		t.Error("strangers hide the denial of a known caller")
	}
	if sumUp(true); counted != sent || records > 1300 {
		t.Errorf("%d records count %d of %d denials", records, counted, sent)
	}
}

func TestOnlyCopiedFilesAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, stream := Dir{engine.MemFS(), "audit"}, &memStream{}
		stream.down.Store(true)
		for range filesKept + 5 {
			start(t, dir, stream).stop()
		}
		stream.down.Store(false)
		n := start(t, dir, stream)
		want(t, "pruned", n.verify())
		if names, _, _ := dir.Names(); len(names) != filesKept || len(n.list(Filter{})) != 2*(filesKept+5)+1 {
			t.Errorf("%d files, %d records", len(names), len(n.list(Filter{})))
		}
	})
}

func sample(t testing.TB) []byte {
	content, err := os.ReadFile("testdata/export-v1.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestTheSampleVerifies(t *testing.T) {
	windows := append([]byte("\ufeff"), bytes.ReplaceAll(sample(t), []byte("\n"), []byte("\r\n\r\n"))...)
	var compressed bytes.Buffer
	zw := gzip.NewWriter(&compressed)
	if _, err := zw.Write(windows); err != nil || zw.Close() != nil {
		t.Fatal(err)
	}
	for _, content := range [][]byte{sample(t), windows, compressed.Bytes(), bytes.TrimSpace(sample(t))} {
		if report, err := verifyExport(content, testKey()); err != nil || report.Records != 7 || report.Findings != nil {
			t.Errorf("%+v, %v", report, err)
		}
	}
	if report, _ := verifyExport(sample(t), NewKey([]byte("another"))); report.Records != 0 || report.Findings == nil {
		t.Errorf("with another key: %+v", report)
	}
}

func FuzzVerifyExport(f *testing.F) {
	f.Add(sample(f))
	f.Fuzz(func(t *testing.T, content []byte) {
		if report, err := verifyExport(content, testKey()); err == nil && report.Findings == nil && report.Records != 7 {
			t.Errorf("%d records pass as the sample", report.Records)
		}
	})
}

// BenchmarkRecord measures what the record adds to a change, and to a repeated denial.
func BenchmarkRecord(b *testing.B) {
	stream := &memStream{}
	stream.down.Store(true)
	n := start(b, Dir{engine.DefaultFS(), b.TempDir()}, stream)
	b.Run("change", func(b *testing.B) {
		for b.Loop() {
			n.mustChange("acme")
		}
	})
	b.Run("denial", func(b *testing.B) {
		for b.Loop() {
			n.Log.Record(act.Act{Kind: act.Denial, Name: "Get", From: "127.0.0.1:1"})
		}
	})
}
