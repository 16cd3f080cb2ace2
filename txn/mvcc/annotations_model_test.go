package mvcc_test

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file has the annotations of TestConversationsAgainstModel.

type annotationID struct {
	stream string
	seq    uint64
	user   string
}

// annotations holds those that exist, and maybe those of truncated records.
type annotations map[annotationID]*vipkvpb.Annotation

func (all annotations) of(stream string, seq uint64) (items []*vipkvpb.Annotation) {
	for _, user := range append([]string{""}, userNames()...) {
		if a := all[annotationID{stream, seq, user}]; a != nil {
			items = append(items, a)
		}
	}
	return items
}

func (all annotations) drop(matches func(annotationID) bool) {
	maps.DeleteFunc(all, func(id annotationID, _ *vipkvpb.Annotation) bool { return matches(id) })
}

func (m *chat) annotate(t *rapid.T) {
	r, user := m.draw(t)
	req := &vipkvpb.AnnotateRequest{Stream: []byte(r.name), Seq: rapid.Uint64Range(0, r.last+1).Draw(t, "seq"), RequestId: m.requestID()}
	if req.Seq != 0 && rapid.IntRange(0, 4).Draw(t, "owner") < 4 {
		req.User = user
	}
	id := annotationID{r.name, req.Seq, req.User}
	old, member := m.annotations[id], r.members[req.User]
	if rapid.IntRange(0, 3).Draw(t, "delete") < 3 {
		req.Value = fmt.Append(nil, "value ", m.ids)
	}
	req.IfVersion = rapid.SampledFrom([]*uint64{nil, nil, new(old.GetVersion()), new(uint64(0))}).Draw(t, "if")
	p, err := mvcc.NewAnnotatePlan(testTenant, req)
	check(t, err)
	pause := rapid.SampledFrom([]int64{0, 0, 6000}).Draw(t, "pause")
	err = m.c.run(p, func() { // as in amend
		if p.Response() == nil {
			m.c.tick(pause)
			m.sync(t)
			pause = 0
		}
	})
	switch {
	case refused[*rpcerr.NotMemberError](t, req.User != "" && member == nil, err):
	case !r.exists || req.Seq > r.last:
		if check(t, err); p.Response() != nil {
			t.Fatalf("a missing record was annotated: %v", p.Response())
		}
	case refused[*rpcerr.BelowFloorError](t, req.Seq != 0 && req.Seq < max(r.floor, member.GetFirstSeq()), err),
		refused[*rpcerr.ConditionFailedError](t, req.IfVersion != nil && *req.IfVersion != old.GetVersion(), err):
	default:
		check(t, err)
		version := p.Response().Version
		if m.annotations[id] = (&vipkvpb.Annotation{User: req.User, Value: req.Value, Version: version}); req.Value == nil {
			delete(m.annotations, id)
		}
		m.annotated = append(m.annotated, answered{req, version})
	}
}

type answered struct {
	req     *vipkvpb.AnnotateRequest
	version uint64
}

// annotateAgain retries an earlier call, which must get its answer and change nothing (I11).
func (m *chat) annotateAgain(t *rapid.T) {
	if len(m.annotated) == 0 {
		return
	}
	first := rapid.SampledFrom(m.annotated).Draw(t, "call")
	again, err := m.c.annotate(first.req)
	if m.c.now.Physical()-issued(first.req.RequestId) < 60_000 && (!again.GetDuplicate() || again.Version != first.version) {
		t.Fatalf("%v has written version %d, and its retry gets %v, %v", first.req, first.version, again, err)
	}
}

// withoutAnnotations compares the annotations of records with the model, and returns the records without them.
func (m *chat) withoutAnnotations(t *rapid.T, r *room, records []*vipkvpb.Record) (plain []*vipkvpb.Record) {
	for _, rec := range records {
		same(t, fmt.Sprint("the annotations of record ", rec.Seq), rec.Annotations.GetItems(), m.annotations.of(r.name, rec.Seq))
		rec = gproto.CloneOf(rec)
		rec.Annotations, plain = nil, append(plain, rec)
	}
	return plain
}

func (m *chat) checkTitle(t *rapid.T, r *room, got *vipkvpb.Annotation) {
	t.Helper()
	same(t, "the conversation's annotation", []*vipkvpb.Annotation{got}, []*vipkvpb.Annotation{m.annotations[annotationID{stream: r.name}]})
}

// compareAnnotations reads a conversation with its annotations. Small pages in reverse make the reader step backwards.
func (m *chat) compareAnnotations(t *rapid.T, c *cluster, r *room) {
	page, err := c.read(&vipkvpb.ReadRequest{Stream: []byte(r.name), Annotations: true}, nil)
	check(t, err)
	m.withoutAnnotations(t, r, page.Records)
	m.checkTitle(t, r, page.Annotation)
	for _, member := range r.sortedMembers()[:min(len(r.members), 1)] {
		got, err := c.history(t, &vipkvpb.HistoryRequest{Stream: []byte(r.name), User: member.User, Reverse: true, MaxBytes: 200, Annotations: true})
		check(t, err)
		slices.Reverse(got)
		same(t, "history with annotations", m.withoutAnnotations(t, r, got), r.visible(member.User))
	}
}

// watchAnnotations compares the model with a watcher that has read all rounds, with a new one, and with a full backup.
func (m *chat) watchAnnotations(t *rapid.T, from, to proto.Timestamp) {
	for _, w := range []struct {
		seen annotations
		req  *internalpb.RoundRequest
	}{
		{m.seenAnnotations, &internalpb.RoundRequest{From: uint64(from), Annotations: true}},
		{annotations{}, &internalpb.RoundRequest{Annotations: true}},
		{annotations{}, &internalpb.RoundRequest{Backup: vipkvpb.BackupSection_BACKUP_SECTION_RECORDS}},
	} {
		w.req.To = uint64(to)
		for _, c := range m.c.round(t, w.req) {
			a := c.Annotation
			w.seen.drop(func(id annotationID) bool { return id.stream == string(c.Key) && id.seq != 0 && id.seq < c.FloorSeq })
			if id := (annotationID{string(c.Key), a.GetSeq(), a.GetUser()}); a.GetDeleted() {
				delete(w.seen, id)
			} else if a != nil {
				w.seen[id] = &vipkvpb.Annotation{User: a.User, Value: bytes.Clone(a.Value), Version: c.Version}
			}
			if c.Truncated && len(a.GetValue()) > 0 {
				t.Fatalf("a round shows the value of %v", c)
			}
		}
		for _, r := range m.rooms {
			m.checkTitle(t, r, w.seen[annotationID{stream: r.name}])
			for seq := cmp.Or(r.floor, 1); r.exists && seq <= r.last; seq++ {
				same(t, fmt.Sprint("the round ", w.req), w.seen.of(r.name, seq), m.annotations.of(r.name, seq))
			}
		}
	}
}
