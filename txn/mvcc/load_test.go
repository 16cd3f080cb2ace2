package mvcc_test

import (
	"fmt"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// load carries out a Load range by range, and returns the number of new rows.
func (c *cluster) load(t *testing.T, r *vipkvpb.LoadRequest) (written uint32) {
	t.Helper()
	for r != nil {
		part := r
		_, end := c.span(c.find(routeOf(&mvcc.Request{Tenant: testTenant, Message: r})))
		if r = nil; end != nil {
			part, r = mvcc.CutLoad(testTenant, part, end)
		}
		written += loadAnswer[*vipkvpb.LoadResponse](t, c, part).Written
	}
	return written
}

func loadAnswer[M gproto.Message](t *testing.T, c *cluster, request gproto.Message) M {
	t.Helper()
	resp, err := c.do(&mvcc.Request{Message: request})
	if err != nil {
		t.Fatal(err)
	}
	return mvcc.AnswerOf[M](resp)
}

func oldVersion(n int64) uint64 { return uint64(proto.MakeTimestamp(baseMillis-1_000_000+n, 0)) }

func rowsToLoad() *vipkvpb.LoadRequest {
	s := &vipkvpb.LoadedStream{Name: []byte("room"), Head: &vipkvpb.HeadResponse{FloorSeq: 5, LastSeq: 9, KeepMs: 60_000}}
	for seq := int64(5); seq <= 9; seq++ {
		s.Records = append(s.Records, &vipkvpb.Record{Seq: uint64(seq), ClientId: fmt.Sprint("m", seq),
			Body: fmt.Append(nil, "body", seq), Version: oldVersion(seq)})
	}
	s.Records[1].State, s.Records[1].AppendedVersion = vipkvpb.RecordState_RECORD_REPLACED, oldVersion(0)
	return &vipkvpb.LoadRequest{
		Items: []*vipkvpb.Item{
			{Key: []byte("a"), Value: []byte("1"), Version: oldVersion(1)},
			{Key: []byte("expired"), Version: oldVersion(2), ExpiresMs: baseMillis - 1},
			{Key: []byte("lease"), Version: oldVersion(3), ExpiresMs: baseMillis + 60_000}},
		Streams: []*vipkvpb.LoadedStream{s, {Name: []byte("truncated"), Head: &vipkvpb.HeadResponse{FloorSeq: 41, LastSeq: 40}}},
	}
}

// A load that was interrupted, and whose range has split within a stream meanwhile, is completed by repeating it.
func TestRepeatedLoadCompletesTheRows(t *testing.T) {
	c, rows := newCluster(), rowsToLoad()
	room := rows.Streams[0]
	first, _ := mvcc.CutLoad(testTenant, rows, keys.StreamRecord(testTenant, room.Name, 8))
	if n := c.load(t, first); n != 5 {
		t.Fatalf("the first part wrote %d rows, want 2 keys and 3 records", n)
	}
	if !c.split(keys.StreamRecord(testTenant, room.Name, 7)) || !c.split(keys.Plain(testTenant, []byte("b"))) {
		t.Fatal("no split")
	}
	room.Records[0].State, room.Records[0].Body = vipkvpb.RecordState_RECORD_REDACTED, nil
	room.Records[0].AppendedVersion = room.Records[0].Version
	if n := c.load(t, rows); n != 5 {
		t.Fatalf("the repetition wrote %d rows, want a redaction, 2 records and 2 heads", n)
	}
	read, err := mvcc.NewReadPlan(testTenant, &vipkvpb.ReadRequest{Stream: room.Name})
	if err == nil {
		err = c.run(read, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	got := read.Response()
	if !gproto.Equal(&vipkvpb.LoadedStream{Records: got.Records}, &vipkvpb.LoadedStream{Records: room.Records}) || got.Head.KeepMs != 60_000 {
		t.Errorf("read %v, want %v", got, room)
	}
	for name, want := range map[string]uint64{"room": 10, "truncated": 41} {
		r := &vipkvpb.AppendRequest{Stream: []byte(name), Records: []*vipkvpb.Record{{Body: []byte("new")}}}
		if seq := loadAnswer[*vipkvpb.AppendResponse](t, c, r).FirstSeq; seq != want {
			t.Errorf("%s continues at %d, want %d", name, seq, want)
		}
	}
	get := func(key string) *vipkvpb.GetResponse {
		return loadAnswer[*vipkvpb.GetResponse](t, c, &vipkvpb.GetRequest{Key: []byte(key)})
	}
	if a, lease := get("a"), get("lease"); a.Version != oldVersion(1) || get("expired").Found ||
		lease.ExpiresMs != baseMillis+60_000 || lease.Version <= oldVersion(1_000_000) {
		t.Errorf("a is %v, and the lease %v", a, lease)
	}
}

func TestDelayedLoadUndoesNoWrite(t *testing.T) {
	c := newCluster()
	c.load(t, rowsToLoad())
	for _, write := range []gproto.Message{put("a", "2"), &vipkvpb.DeleteRequest{Key: []byte("lease")},
		&vipkvpb.RedactRequest{Stream: []byte("room"), Seq: 7},
		&vipkvpb.AppendRequest{Stream: []byte("room"), Records: []*vipkvpb.Record{{}}}} {
		loadAnswer[gproto.Message](t, c, write)
	}
	if n := c.load(t, rowsToLoad()); n != 0 {
		t.Errorf("the delayed load wrote %d rows", n)
	}
}

func TestLoadRefusesBadRows(t *testing.T) {
	for want, spoil := range map[string]func(*vipkvpb.LoadRequest){
		"ordered by key":  func(r *vipkvpb.LoadRequest) { r.Items[1].Key = []byte("a") },
		"ordered by name": func(r *vipkvpb.LoadRequest) { r.Streams[1].Name = []byte("a") },
		"consecutive":     func(r *vipkvpb.LoadRequest) { r.Streams[0].Records[2].Seq++ },
		"do not match":    func(r *vipkvpb.LoadRequest) { r.Streams[0].Head.LastSeq++ },
		"has a body":      func(r *vipkvpb.LoadRequest) { r.Streams[0].Records[0].State = vipkvpb.RecordState_RECORD_REDACTED },
		"wait 60 s":       func(r *vipkvpb.LoadRequest) { r.Items[0].Version = oldVersion(1_060_000) },
	} {
		c, rows := newCluster(), rowsToLoad()
		spoil(rows)
		_, err := c.eval(0, c.tick(1), &mvcc.Request{Tenant: testTenant, Message: rows})
		if err == nil || !strings.Contains(err.Error(), want) || c.held(testTenant) != 0 {
			t.Errorf("want an error with %q and no rows, got %v", want, err)
		}
	}
}
