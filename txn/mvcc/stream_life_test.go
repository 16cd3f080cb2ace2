package mvcc_test

import (
	"fmt"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const lifeHistoryMillis = 15 * 60_000

// life makes all kinds of writes to the stream "s", with all gates open.
type life struct {
	c       *cluster
	next    uint64
	calls   []pastCall
	moments []moment
}

// pastCall is a write that has succeeded.
type pastCall struct {
	id              *vipkvpb.RequestId
	request, answer gproto.Message
}

// moment is what a backup of the stream at a timestamp must have.
type moment struct {
	at   proto.Timestamp
	head *vipkvpb.HeadResponse
}

func newLife() *life {
	l := &life{c: newCluster()}
	l.c.lifecycle = true
	return l
}

func check(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *life) id() *vipkvpb.RequestId {
	l.next++
	return requestID(l.next, l.c.now.Physical())
}

func (l *life) head(t rapid.TB) *vipkvpb.HeadResponse {
	h, err := l.c.head("s")
	check(t, err)
	return h
}

// send makes a call. It may meet a conflict, such as that of a client id with another body.
func (l *life) send(t rapid.TB, id *vipkvpb.RequestId, request gproto.Message) {
	resp, err := l.c.do(&mvcc.Request{Message: request})
	if isA[*rpcerr.StreamConflictError](err) {
		return
	}
	check(t, err)
	if batch, ok := resp.Message.(*vipkvpb.BatchAppendResponse); id != nil && (!ok || batch.Outcomes[0].Error == nil) {
		l.calls = append(l.calls, pastCall{id, request, resp.Message})
	}
}

func (l *life) append(t *rapid.T) {
	r, id := &vipkvpb.AppendRequest{Stream: []byte("s")}, l.id()
	named, first := rapid.Bool().Draw(t, "client ids"), rapid.IntRange(0, 3).Draw(t, "first id")
	for i := range rapid.IntRange(1, 2).Draw(t, "records") {
		rec := record("", "body")
		if named {
			rec.ClientId = fmt.Sprint(first, "/", i)
		} else if rapid.Bool().Draw(t, "large") { // gets an id block, so that the range may be split
			rec.Body = make([]byte, 16<<10)
		}
		r.Records = append(r.Records, rec)
	}
	one := []*vipkvpb.AppendRequest{r}
	switch rapid.SampledFrom([]string{"append", "remember", "batch", "commit", "commit with key"}).Draw(t, "call") {
	case "batch":
		l.send(t, id, &vipkvpb.BatchAppendRequest{Appends: one, RequestId: id})
	case "commit":
		l.send(t, id, &vipkvpb.CommitRequest{Appends: one, RequestId: id})
	case "commit with key":
		if len(l.c.splits) == 0 {
			l.send(t, id, &vipkvpb.CommitRequest{Appends: one, RequestId: id, Mutations: []*vipkvpb.Mutation{{Key: []byte("k")}}})
		}
	case "remember":
		if r.RequestId = id; named {
			l.send(t, id, &vipkvpb.AppendRememberedRequest{Append: r, RememberMs: hourMillis})
		}
	default:
		r.RequestId = id
		l.send(t, id, r)
	}
}

func (l *life) amend(t *rapid.T) {
	page, err := l.c.read(&vipkvpb.ReadRequest{Stream: []byte("s"), Limit: 2}, nil)
	if check(t, err); len(page.Records) == 0 {
		t.Skip("no record")
	}
	rec, id := rapid.SampledFrom(page.Records).Draw(t, "record"), l.id()
	if rapid.IntRange(0, 2).Draw(t, "redact") == 0 {
		l.send(t, nil, &vipkvpb.RedactRequest{Stream: []byte("s"), Seq: rec.Seq})
		return
	}
	l.send(t, id, &vipkvpb.ReplaceRequest{Stream: []byte("s"), Seq: rec.Seq, IfVersion: rec.Version, Body: id.Id, RequestId: id})
}

func (l *life) manage(t *rapid.T) {
	switch id, h := l.id(), l.head(t); rapid.SampledFrom([]string{"delete", "retain", "truncate"}).Draw(t, "call") {
	case "delete":
		l.send(t, id, &vipkvpb.DeleteStreamRequest{Stream: []byte("s"), RequestId: id})
	case "retain":
		l.send(t, id, &vipkvpb.RetainRequest{Stream: []byte("s"), KeepMs: rapid.Int64Range(0, 2).Draw(t, "hours") * hourMillis, RequestId: id})
	default:
		l.send(t, nil, &vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: rapid.Uint64Range(1, h.LastSeq+1).Draw(t, "before")})
	}
}

// plainAnswer returns an answer without what tells a retry from the first attempt. If split is true, that includes the
// versions of appends.
func plainAnswer(m gproto.Message, split bool) gproto.Message {
	m = gproto.Clone(m)
	var appended []*vipkvpb.AppendResponse
	switch m := m.(type) {
	case *vipkvpb.AppendResponse:
		appended = append(appended, m)
	case *vipkvpb.BatchAppendResponse:
		appended = append(appended, m.Outcomes[0].Appended)
	case *vipkvpb.CommitResponse:
		if m.Duplicate, appended = false, m.Appended; split {
			m.Version = 0
		}
	case *vipkvpb.ReplaceResponse:
		m.Duplicate = false
	}
	for _, a := range appended {
		if a != nil {
			if a.Duplicate = false; split {
				a.Version = 0
			}
		}
	}
	return m
}

// retry sends all earlier calls again. Each gets its answer or is refused as too old, and none changes the stream (I11).
func (l *life) retry(t *rapid.T) {
	before, split := l.head(t), len(l.c.splits) > 0
	for _, call := range l.calls {
		if commit, ok := call.request.(*vipkvpb.CommitRequest); ok && len(commit.Mutations) > 0 && split {
			continue // it needs a coordinator now
		}
		resp, err := l.c.do(&mvcc.Request{Message: call.request})
		if issued(call.id) < l.c.now.Physical()-mvcc.RequestWindowMillis && isA[*rpcerr.RequestOutsideWindowError](err) {
			continue
		}
		check(t, err)
		// The record of a remembered id may have been purged by now.
		_, remembered := call.request.(*vipkvpb.AppendRememberedRequest)
		if !gproto.Equal(plainAnswer(resp.Message, split || remembered), plainAnswer(call.answer, split || remembered)) {
			t.Fatalf("%T, sent again, gets %v after %v", call.request, resp.Message, call.answer)
		}
	}
	if after := l.head(t); !gproto.Equal(before, after) {
		t.Fatalf("retries have changed the head from %v to %v", before, after)
	}
}

func (l *life) split(t *rapid.T) {
	l.c.split(keys.StreamRecord(testTenant, []byte("s"), rapid.Uint64Range(1, l.head(t).LastSeq+1).Draw(t, "seq")))
}

func (l *life) wait(t *rapid.T) {
	l.c.tick(rapid.SampledFrom([]int64{60_000, 400_000, 800_000}).Draw(t, "millis"))
}

// collectAt removes the garbage below a safe point, from the last range to the first. So the purge of a stream reaches
// ranges whose own safe point is older.
func (c *cluster) collectAt(t rapid.TB, safe proto.Timestamp, between func()) {
	for n := range slices.Backward(c.bytes) {
		for w, done := mvcc.NewWalk(safe), false; !done; {
			var err error
			done, err = c.collect(n, w, 1)
			check(t, err)
			check(t, c.run(w.Purges(), nil))
			for _, p := range w.Truncations() {
				check(t, c.run(p, nil))
			}
		}
		between()
	}
}

func (l *life) collect(t *rapid.T) {
	safe := proto.MakeTimestamp(l.c.now.Physical()-lifeHistoryMillis, 0)
	l.c.collectAt(t, safe, func() {
		if l.c.keys.rotations < 20 && rapid.Bool().Draw(t, "rotate") {
			check(t, l.c.rotate())
		}
	})
	l.moments = slices.DeleteFunc(l.moments, func(m moment) bool { return m.at < safe })
}

// section returns a section of the full backup of all streams at a timestamp.
func (c *cluster) section(t rapid.TB, s vipkvpb.BackupSection, at proto.Timestamp) (rows []*vipkvpb.Change) {
	for r := (&internalpb.RoundRequest{Streams: true, To: uint64(at), Backup: s}); ; {
		req := &mvcc.Request{Tenant: testTenant, Message: r}
		resp, err := c.eval(c.find(routeOf(req)), at, req)
		check(t, err)
		page := mvcc.AnswerOf[*internalpb.RoundResponse](resp)
		if rows = append(rows, page.Changes...); len(page.ResumeKey) == 0 {
			return rows
		}
		r.ResumeKey, r.ResumeVersion = page.ResumeKey, page.ResumeVersion
	}
}

// checkBackup restores the only stream from a full backup, as package restore does, and compares it with a head.
func (c *cluster) checkBackup(t rapid.TB, m moment) {
	got, deletedAt := &vipkvpb.HeadResponse{FloorSeq: 1}, uint64(0)
	for _, row := range c.section(t, vipkvpb.BackupSection_BACKUP_SECTION_HEADS, m.at) {
		switch row.Kind {
		case vipkvpb.ChangeKind_CHANGE_KIND_TRUNCATE:
			got.Exists, got.FloorSeq, got.LastSeq = true, row.FloorSeq, row.FloorSeq-1
		case vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM:
			deletedAt = row.Version
		}
	}
	for _, row := range c.section(t, vipkvpb.BackupSection_BACKUP_SECTION_RECORDS, m.at) {
		rec := row.Record
		if appended := rec.AppendedVersion; rec.Seq < got.FloorSeq || appended != 0 && appended <= deletedAt || rec.Version <= deletedAt {
			continue
		}
		if !got.Exists && deletedAt != 0 {
			got.FloorSeq, got.LastSeq = rec.Seq, rec.Seq-1
		}
		if got.Exists, got.LastSeq = true, got.LastSeq+1; rec.Seq != got.LastSeq {
			t.Fatalf("the backup at %s has record %d in the place of %d", m.at, rec.Seq, got.LastSeq)
		}
	}
	if got.Exists != m.head.Exists || got.FloorSeq != m.head.FloorSeq || got.LastSeq != m.head.LastSeq {
		t.Fatalf("the backup at %s has %v, and the stream was %v", m.at, got, m.head)
	}
}

func (l *life) backUp(t *rapid.T) {
	for _, m := range l.moments {
		l.c.checkBackup(t, m)
	}
}

// actions returns what changes the stream or its ranges.
func (l *life) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){"append": l.append, "append2": l.append, "append3": l.append, "amend": l.amend,
		"manage": l.manage, "split": l.split, "wait": l.wait, "collect": l.collect}
}

// Retries, rotations and backups of earlier moments work whatever has happened to a stream.
func TestLifeOfAStream(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLife()
		actions := l.actions()
		actions["retry"], actions["backUp"] = l.retry, l.backUp
		actions[""] = func(t *rapid.T) {
			l.moments = append(l.moments, moment{l.c.tick(1), l.head(t)})
			if l.c.checkWindows(t); len(l.c.brokenStreams()) > 0 {
				t.Fatalf("a valid stream counts as broken: %+v", l.c.brokenStreams()[0])
			}
		}
		t.Repeat(actions)
		l.retry(t)
		l.backUp(t)
	})
}

// The event of the deletion is collected, and the stream is made again after the backup's moment.
func TestBackupDoesNotReviveADeletedStream(t *testing.T) {
	l := newLife()
	l.send(t, nil, records("s", 2))
	l.send(t, nil, &vipkvpb.DeleteStreamRequest{Stream: []byte("s")})
	then := moment{l.c.tick(1000), l.head(t)}
	l.send(t, nil, records("s", 1))
	l.c.collectAt(t, then.at, func() {})
	l.c.checkBackup(t, then)
}

// A deleted stream in two ranges keeps its head. A transaction has made it again, and is not settled yet.
func TestBackupHasAStreamThatAnIntentMakesAgain(t *testing.T) {
	l := newLife()
	l.send(t, nil, records("s", 200))
	l.c.split(keys.StreamRecord(testTenant, []byte("s"), 100))
	l.send(t, nil, &vipkvpb.DeleteStreamRequest{Stream: []byte("s")})
	l.c.collectAt(t, l.c.tick(1000), func() {})
	start := l.c.tick(1)
	check(t, l.c.lockS(start, 1))
	commit := uint64(l.c.tick(1))
	for _, row := range l.c.section(t, vipkvpb.BackupSection_BACKUP_SECTION_HEADS, l.c.tick(1)) {
		if row.Kind == vipkvpb.ChangeKind_CHANGE_KIND_DELETE_STREAM && row.Version >= commit {
			t.Errorf("the backup has a deletion at %d, which hides the records of the commit at %d", row.Version, commit)
		}
	}
}

// The mark of a purge is a tombstone with 8 bytes, which are no envelope.
func TestRotationPassesTheMarkOfAPurge(t *testing.T) {
	l := newLife()
	l.send(t, nil, records("s", 300))
	l.c.split(keys.StreamRecord(testTenant, []byte("s"), 200))
	l.send(t, nil, &vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 10})
	l.c.collectAt(t, l.c.tick(1000), func() { check(t, l.c.rotate()) })
}
