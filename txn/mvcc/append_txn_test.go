package mvcc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// records returns an append of n records without client ids.
func records(stream string, n int) *vipkvpb.AppendRequest {
	return &vipkvpb.AppendRequest{Stream: []byte(stream), Records: slices.Repeat([]*vipkvpb.Record{record("", "x")}, n)}
}

func headOfS() []byte { return keys.Routing(keys.StreamHead(testTenant, []byte("s"))) }

// lockS prewrites n records for the stream "s".
func (c *cluster) lockS(start proto.Timestamp, n int) error {
	_, err := c.do(&mvcc.Request{Tenant: testTenant, Message: &internalpb.PrewriteRequest{
		Start: uint64(start), Primary: headOfS(), UntilMs: start.Physical() + 3000,
		Part: &vipkvpb.CommitRequest{Appends: []*vipkvpb.AppendRequest{records("s", n)}}}})
	return err
}

// A locked stream can be neither read nor changed, but it can be split.
func TestLockedStream(t *testing.T) {
	c := newCluster()
	_, err := c.append(records("s", 200))
	must(t, err)
	start, s := c.tick(1), []byte("s")
	must(t, c.lockS(start, 200))
	for _, m := range []gproto.Message{
		records("s", 1), &vipkvpb.HeadRequest{Stream: s}, &vipkvpb.ReadRequest{Stream: s}, &vipkvpb.ListRequest{},
		&vipkvpb.TruncateRequest{Stream: s, BeforeSeq: 2}, &vipkvpb.RetainRequest{Stream: s},
		&vipkvpb.RedactRequest{Stream: s, Seq: 1},
	} {
		if _, err := c.do(&mvcc.Request{Tenant: testTenant, Message: m}); !isLocked(err) {
			t.Errorf("%T: %v", m, err)
		}
	}
	if !c.split(keys.StreamRecord(testTenant, s, 150)) {
		t.Fatal("the stream cannot be split")
	}
	commit := uint64(c.tick(1))
	_, err = c.do(&mvcc.Request{Tenant: testTenant, Message: &internalpb.SettleRequest{Start: uint64(start),
		Step: internalpb.SettleRequest_STEP_COMMIT, Version: commit, Keys: [][]byte{headOfS()}, Primary: true}})
	must(t, err)
	page, err := c.read(&vipkvpb.ReadRequest{Stream: s, Limit: 1000}, func() {})
	must(t, err)
	if len(page.Records) != 400 || page.Records[200].Version != commit || page.Head.LastVersion != commit {
		t.Errorf("%d records, head %v, commit at %d", len(page.Records), page.Head, commit)
	}
}

// The commit of an intent cannot be refused, so its prewrite must be.
func TestPrewriteNeedsRoomInTheTail(t *testing.T) {
	c := newCluster()
	_, err := c.append(records("s", 2000))
	must(t, err)
	c.store.Each(func(key, value []byte) {
		if full, ok := mvcc.WithHeadBlocks(key, value, mvcc.TailBytesMax-100); ok {
			c.store.Set(key, full)
		}
	})
	var full *rpcerr.TailFullError
	if err := c.lockS(c.tick(1), 200); !isAs(err, &full) {
		t.Fatal(err)
	}
	must(t, c.lockS(c.tick(full.RetryAfterMs), 200))
}

func TestLimitsOfAppendsInACommit(t *testing.T) {
	var many, large []*vipkvpb.AppendRequest
	for i := range 129 {
		many = append(many, records(fmt.Sprint(i), 1))
	}
	for i := range 4 {
		large = append(large, records(fmt.Sprint(i), 1))
		large[i].Records[0].Body = make([]byte, mvcc.MaxValueBytes)
	}
	for want, appends := range map[string][]*vipkvpb.AppendRequest{
		"appends": many,
		"request": large,
		"records": {records("s", 6000), records("t", 6000)},
		"twice":   {records("s", 1), records("s", 1)},
		"empty":   {nil},
		"unset":   mvcc.WithID(many[:1], requestID(1, baseMillis)),
	} {
		_, err := mvcc.Parse(mvcc.Request{Message: &vipkvpb.CommitRequest{Appends: appends}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// An append finds its tail full only after it has made its records. The batch must not write them.
func TestRefusedAppendOfABatchWritesNothing(t *testing.T) {
	c := newCluster()
	_, err := c.append(records("s", 200))
	must(t, err)
	c.store.Each(func(key, value []byte) {
		if full, ok := mvcc.WithHeadBlocks(key, value, mvcc.TailBytesMax-100); ok {
			c.store.Set(key, full)
		}
	})
	end := keys.StreamEnd(testTenant, []byte("s"))
	before := c.store.Bytes(nil, end)
	resp, err := c.do(&mvcc.Request{Tenant: testTenant, Message: &vipkvpb.BatchAppendRequest{
		Appends: []*vipkvpb.AppendRequest{records("s", 200), records("t", 1)}}})
	must(t, err)
	got := mvcc.AnswerOf[*vipkvpb.BatchAppendResponse](resp).Outcomes
	if got[0].Error.GetTailFull() == nil || got[1].Appended.GetLastSeq() != 1 || c.store.Bytes(nil, end) != before {
		t.Errorf("%v; %d bytes, before %d", got, c.store.Bytes(nil, end), before)
	}
}

// A window cannot be rolled back over a new id block. If a refused Commit changed it, the next command would read all
// ids of the stream again.
func TestRefusedCommitKeepsTheWindows(t *testing.T) {
	c, windows := newCluster(), map[string]*mvcc.Window{}
	for _, s := range []string{"s", "t"} {
		windows[string(keys.StreamPrefix(testTenant, []byte(s)))] = &mvcc.Window{}
	}
	refused := records("t", 1)
	refused.ExpectLastSeq = new(uint64(9))
	_, err := evaluate(&mvcc.Env{Reader: c.store.NewView(), Sealer: txntest.Sealer{}, Tenant: testTenant,
		Now: c.tick(1), Draw: c.draw, Streams: windows,
	}, &mvcc.Request{Tenant: testTenant, Message: &vipkvpb.CommitRequest{
		Appends: []*vipkvpb.AppendRequest{records("s", 200), refused}}})
	if !isA[*rpcerr.StreamConflictError](err) {
		t.Fatal(err)
	}
	for name, w := range windows {
		if w.Bytes() != 0 {
			t.Errorf("the window of %q has %d bytes", name, w.Bytes())
		}
	}
}
