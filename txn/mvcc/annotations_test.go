package mvcc_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func annotating(seq uint64, user, value string) *vipkvpb.AnnotateRequest {
	return &vipkvpb.AnnotateRequest{Stream: []byte("s"), Seq: seq, User: user, Value: []byte(value)}
}

func (c *cluster) annotate(r *vipkvpb.AnnotateRequest) (*vipkvpb.AmendResponse, error) {
	p, err := mvcc.NewAnnotatePlan(testTenant, r)
	if err == nil {
		err = c.run(p, nil)
	}
	return p.Response(), err
}

// annotationsOn describes the annotations of a record of the stream s.
func (c *cluster) annotationsOn(t *testing.T, seq uint64) (text string) {
	t.Helper()
	page, err := c.read(&vipkvpb.ReadRequest{Stream: []byte("s"), AfterSeq: seq - 1, Limit: 1, Annotations: true}, nil)
	must(t, err)
	for _, a := range page.Records[0].Annotations.GetItems() {
		text += fmt.Sprintf("%s=%s ", a.User, a.Value)
	}
	return text
}

func TestLimitsOfAnnotations(t *testing.T) {
	for value, fit := range map[string]int{"x": 1000, strings.Repeat("x", 256): 809} {
		c := withMembers(t, "ann")
		set := func(user int, value string) error {
			r := annotating(1, fmt.Sprintf("%04d", user), value)
			r.Imported = true
			return c.carryOut(t, r)
		}
		for user := range fit {
			must(t, set(user, value))
		}
		if err := set(fit, value); !isA[*rpcerr.TooLargeError](err) {
			t.Errorf("annotation %d of %d bytes: %v", fit+1, len(value), err)
		}
		must(t, set(0, value))
		must(t, set(0, ""))
		must(t, set(fit, value))
		if n := strings.Count(c.annotationsOn(t, 1), "="); n != fit {
			t.Errorf("the record has %d annotations, want %d", n, fit)
		}
	}
}

func TestInvalidAnnotations(t *testing.T) {
	c := withMembers(t, "ann")
	first, other := annotating(1, "ann", "a"), annotating(1, "ann", "b")
	first.RequestId, other.RequestId = requestID(1, baseMillis), requestID(1, baseMillis)
	must(t, c.carryOut(t, first))
	for r, is := range map[*vipkvpb.AnnotateRequest]func(error) bool{
		annotating(1, "ann", strings.Repeat("x", 257)): isA[*rpcerr.TooLargeError],
		annotating(0, "", strings.Repeat("x", 4097)):   isA[*rpcerr.TooLargeError],
		annotating(1, strings.Repeat("u", 129), "x"):   isA[*rpcerr.TooLargeError],
		annotating(0, "ann", "x"):                      isA[*rpcerr.InvalidArgumentError],
		annotating(^uint64(0), "eve", "x"):             isA[*rpcerr.NotMemberError],
		other:                                          isA[*rpcerr.RequestReusedError],
	} {
		if _, err := c.annotate(r); !is(err) {
			t.Errorf("%.80v: %v", r, err)
		}
	}
}

// The removal with which an erasure begins waits for the lease. So the leased write precedes the walk, or is refused.
func TestErasureDuringTheLeaseOfAnAnnotation(t *testing.T) {
	for _, inTime := range []bool{true, false} {
		c, r := withRecordsOfEve(t), annotating(2, "ann", "secret")
		must(t, c.carryOut(t, annotating(2, "eve", "stays")))
		lease := loadAnswer[*internalpb.EditResponse](t, c, &internalpb.EditRequest{Annotate: r})
		removal, write := c.membersTxn(removing("s", "ann")), &internalpb.EditRequest{Annotate: r, Until: lease.Until}
		if must(t, removal.prewrite()); lease.Until == 0 || removal.editsUntil != lease.Until {
			t.Fatalf("the removal waits until %d, and the lease ends at %d", removal.editsUntil, lease.Until)
		}
		if inTime && loadAnswer[*internalpb.EditResponse](t, c, write).Amended == nil {
			t.Fatal("a write within its lease is refused")
		}
		must(t, removal.settle(uint64(c.tick(5000))))
		c.eraseLeft(t, "ann")
		if late := loadAnswer[*internalpb.EditResponse](t, c, write); !late.Expired || c.annotationsOn(t, 2) != "eve=stays " {
			t.Errorf("a late write gets %v, and the record has %s", late, c.annotationsOn(t, 2))
		}
	}
}

// The user has sent nothing, and has changed one reaction so often that its versions go in a span deletion.
func TestErasedAnnotationsReachDevicesAndLeaveNoName(t *testing.T) {
	c, s := withRecordsOfEve(t), []byte("s")
	for i := range uint64(200) {
		r := annotating(2+500*min(i, 1), "ann", "secret")
		r.RequestId = requestID(i, c.now.Physical())
		must(t, c.carryOut(t, r))
	}
	must(t, c.setMembers(removing("s", "ann")))
	since, seen := c.tick(6000), 0
	must(t, c.run(mvcc.NewErasePlan(testTenant, &internalpb.EraseSenderRequest{Stream: s, User: "ann", FromSeq: 1}, 10), func() {
		if mvcc.ChangedSince(c.inboxEntry(t, "eve", s), since) {
			changed, err := c.history(t, &vipkvpb.HistoryRequest{Stream: s, User: "eve", ChangedAfter: uint64(since), Annotations: true})
			must(t, err)
			seen += len(changed)
		}
		since = c.tick(1)
	}))
	if left := c.annotationsOn(t, 2) + c.annotationsOn(t, 502); seen != 2 || left != "" {
		t.Errorf("the device has seen %d changes, and %q is left", seen, left)
	}
	c.eraseLeft(t, "ann")
	c.collectAt(t, c.tick(weekMillis), func() {})
	c.store.Each(func(k, _ []byte) {
		if bytes.Contains(k, []byte("ann")) {
			t.Errorf("%q is left", k)
		}
	})
}

// An earlier run has the old values. They are changed within the next run, which is read after the first step of an erasure.
func TestBackupDuringAnErasureKeepsNoOutdatedAnnotation(t *testing.T) {
	for _, erasedWithinRun := range []bool{false, true} {
		c := withRecordsOfEve(t)
		setAll := func(value string) {
			for seq := range uint64(3) {
				must(t, c.carryOut(t, annotating(2+seq, "ann", value)))
			}
		}
		setAll("old")
		must(t, c.carryOut(t, annotating(2, "eve", "stays")))
		from := c.tick(1)
		setAll("new")
		moment := c.tick(6000)
		must(t, c.carryOut(t, annotating(2, "eve", "")))
		must(t, c.setMembers(removing("s", "ann")))
		must(t, c.run(mvcc.NewErasePlan(testTenant, &internalpb.EraseSenderRequest{Stream: []byte("s"), User: "ann", FromSeq: 1}, 1), nil))
		run := &internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_RECORDS, From: uint64(from), To: uint64(moment)}
		if erasedWithinRun {
			run.To = uint64(c.tick(1))
		}
		var deleted []string
		for _, row := range c.round(t, run) {
			if a := row.Annotation; a.GetDeleted() && run.From < row.Version && row.Version <= uint64(moment) {
				deleted = append(deleted, fmt.Sprint(a.User, a.Seq))
			}
		}
		if got := strings.Join(deleted, " "); got != "ann2 ann3 ann4" {
			t.Errorf("erased within the run: %t; up to the moment, the run deletes %q", erasedWithinRun, got)
		}
	}
}

func TestSplitKeepsAnnotationsWithTheirRecord(t *testing.T) {
	c, s := withRecordsOfEve(t), []byte("s")
	must(t, c.carryOut(t, annotating(7, "ann", "x")))
	at, err := mvcc.SplitPoint(c.store.NewView(), keys.AppendAnnotation(keys.StreamPrefix(testTenant, s), 7, "ann"))
	if err != nil || !bytes.Equal(at, keys.StreamRecord(testTenant, s, 8)) {
		t.Errorf("the split point is %q, %v", at, err)
	}
}

func TestRecoveryWithAnOlderHeadKeepsAnnotations(t *testing.T) {
	c := withRecordsOfEve(t)
	before := c.store.NewView()
	must(t, c.carryOut(t, annotating(7, "ann", "x")))
	c.recoverFrom(t, []storage.Reader{c.store.NewView(), before})
	if got := c.annotationsOn(t, 7); got != "ann=x " {
		t.Errorf("the record has %q", got)
	}
}

func TestDeletionHidesTheTitleFromWatchesButNotFromBackups(t *testing.T) {
	c := withMembers(t, "ann")
	from := uint64(c.tick(1))
	titles := func(r *internalpb.RoundRequest) (text string) {
		r.From, r.To = from, uint64(c.tick(1))
		for _, change := range c.round(t, r) {
			text += string(change.Annotation.GetValue())
		}
		return text
	}
	must(t, c.carryOut(t, annotating(0, "", "old")))
	must(t, c.setMembers(removing("s", "ann")))
	loadAnswer[*vipkvpb.DeleteStreamResponse](t, c, &vipkvpb.DeleteStreamRequest{Stream: []byte("s")})
	must(t, c.setMembers(adding("s", "bob")))
	must(t, c.carryOut(t, annotating(0, "", "new")))
	watch := titles(&internalpb.RoundRequest{Annotations: true})
	backup := titles(&internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_RECORDS})
	if watch != "new" || backup != "oldnew" {
		t.Errorf("a watch sees %q, and a backup %q", watch, backup)
	}
}

// Record 2 needs a lease, and record 502 does not.
func TestDeletingNoAnnotationLeavesNothingLasting(t *testing.T) {
	for _, seq := range []uint64{2, 502} {
		c, s, deletion := withRecordsOfEve(t), []byte("s"), annotating(seq, "ann", "")
		deletion.RequestId = requestID(1, c.now.Physical())
		must(t, c.carryOut(t, deletion))
		must(t, c.carryOut(t, annotating(seq+1, "ann", "")))
		if loadAnswer[*vipkvpb.HeadResponse](t, c, &vipkvpb.HeadRequest{Stream: s}).Annotated {
			t.Errorf("record %d: the head announces annotations", seq)
		}
		must(t, c.carryOut(t, annotating(seq, "ann", "x")))
		must(t, c.carryOut(t, deletion))
		if got := c.annotationsOn(t, seq) + c.annotationsOn(t, seq+1); got != "ann=x " {
			t.Errorf("record %d: %q after a late retry of the deletion", seq, got)
		}
		c.tick(6000)
		must(t, c.setMembers(removing("s", "ann")))
		c.eraseLeft(t, "ann")
		c.collectAt(t, c.tick(weekMillis), func() {})
		c.store.Each(func(k, _ []byte) {
			if bytes.Contains(k, append(keys.StreamRecord(testTenant, s, seq+1), keys.OfAnnotations)) {
				t.Errorf("%q is left", k)
			}
		})
	}
}

func TestLoadedSetBeyondTheLimitsCanOnlyShrink(t *testing.T) {
	c, set := withMembers(t, "ann"), &vipkvpb.AnnotationSet{}
	for user := range mvcc.MaxAnnotations + 2 {
		set.Items = append(set.Items, &vipkvpb.Annotation{User: fmt.Sprintf("%04d", user), Value: make([]byte, 256), Version: oldVersion(2)})
	}
	name := []byte("loaded")
	loadAnswer[*vipkvpb.LoadResponse](t, c, &vipkvpb.LoadRequest{Streams: []*vipkvpb.LoadedStream{{Name: name,
		Records: []*vipkvpb.Record{{Seq: 1, Version: oldVersion(1), Annotations: set}},
		Head:    &vipkvpb.HeadResponse{LastSeq: 1, FloorSeq: 1, LastVersion: oldVersion(1)}}}})
	write := func(user, value string) error {
		return c.carryOut(t, &vipkvpb.AnnotateRequest{Stream: name, Seq: 1, User: user, Value: []byte(value), Imported: true})
	}
	must(t, write("0000", ""))
	must(t, write("0001", "shorter"))
	if err := write("new", "x"); !isA[*rpcerr.TooLargeError](err) {
		t.Errorf("a further annotation: %v", err)
	}
	page, err := c.read(&vipkvpb.ReadRequest{Stream: name, Annotations: true}, nil)
	must(t, err)
	if n := len(page.Records[0].Annotations.GetItems()); n != mvcc.MaxAnnotations+1 {
		t.Errorf("the record has %d annotations", n)
	}
}
