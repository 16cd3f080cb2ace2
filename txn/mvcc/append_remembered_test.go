package mvcc_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

const hourMillis, weekMillis = 3_600_000, 7 * 24 * 3_600_000

func withIDs(stream string, ids ...string) *vipkvpb.AppendRequest {
	r := &vipkvpb.AppendRequest{Stream: []byte(stream)}
	for _, id := range ids {
		r.Records = append(r.Records, &vipkvpb.Record{ClientId: id, Body: []byte("body")})
	}
	return r
}

func (c *cluster) remember(r *vipkvpb.AppendRequest, ms int64) (*vipkvpb.AppendResponse, error) {
	resp, err := c.do(&mvcc.Request{Message: &vipkvpb.AppendRememberedRequest{Append: r, RememberMs: ms}})
	return mvcc.AnswerOf[*vipkvpb.AppendResponse](resp), err
}

// collectAllNow removes the garbage of all ranges, with the present as the safe point.
func (c *cluster) collectAllNow(t *testing.T) {
	t.Helper()
	for n := range c.bytes {
		if done, err := c.collect(n, mvcc.NewWalk(proto.MakeTimestamp(c.now.Physical(), 0)), 1000); !done || err != nil {
			t.Fatalf("collect range %d: done %v, %v", n, done, err)
		}
	}
}

func TestRememberedIDsOutliveSplitsAndTruncation(t *testing.T) {
	c := newCluster()
	want := func(r *vipkvpb.AppendRequest, first uint64, duplicate bool) {
		t.Helper()
		if got, err := c.remember(r, weekMillis); err != nil || got.FirstSeq != first || got.Duplicate != duplicate {
			t.Fatalf("got %v, %v; want record %d, duplicate %v", got, err, first, duplicate)
		}
	}
	timed := withIDs("s", "a", "b")
	timed.Records[0].ClientIdMs = baseMillis + mvcc.RequestAheadMillis
	want(timed, 1, false)
	if _, err := c.append(withIDs("s", "plain")); err != nil {
		t.Fatal(err)
	}
	want(withIDs("s", "plain"), 3, true)
	for i := range 200 {
		want(withIDs("s", fmt.Sprint(i)), uint64(4+i), false)
	}
	c.tick(hourMillis)
	changed := withIDs("s", "a", "b")
	changed.Records[1].Body = nil
	for _, r := range []*vipkvpb.AppendRequest{changed, withIDs("s", "b", "a"), withIDs("s", "a", "new"),
		withIDs("s", "new", "a"), withIDs("s", "a", "7")} {
		if _, err := c.remember(r, weekMillis); !isA[*rpcerr.StreamConflictError](err) {
			t.Errorf("%v: %v", r, err)
		}
	}
	want(withIDs("other", "a", "b"), 1, false)
	if !c.split(keys.StreamRecord(testTenant, []byte("s"), 100)) {
		t.Fatal("no split")
	}
	want(timed, 1, true)
	if _, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 204}); err != nil {
		t.Fatal(err)
	}
	c.tick(baseMillis + weekMillis - 10 - c.now.Physical())
	want(timed, 1, true)
	want(withIDs("s", "plain"), 3, true)
	want(withIDs("s", "199"), 203, true)

	// An id with a time is refused before it is forgotten.
	c.now = proto.MakeTimestamp(timed.Records[0].ClientIdMs+weekMillis-1, 0)
	want(timed, 1, true)
	var outside *rpcerr.RequestOutsideWindowError
	if _, err := c.remember(timed, weekMillis); !isAs(err, &outside) || !outside.ClientId {
		t.Errorf("after a week: %v", err)
	}
	c.tick(hourMillis)
	want(withIDs("s", "a", "b"), 204, false)
}

func TestRememberedIDsAreBoundedAndCollected(t *testing.T) {
	c, name := newCluster(), strings.Repeat("n", 1000)
	batch := func(n int) *vipkvpb.AppendRequest {
		r := withIDs(name)
		for i := range 1000 {
			r.Records = append(r.Records, &vipkvpb.Record{ClientId: fmt.Sprint(n, "/", i), Body: make([]byte, 40)})
		}
		return r
	}
	var full *rpcerr.TailFullError
	n := 0
	for ; ; n++ {
		if _, err := c.remember(batch(n), hourMillis); isAs(err, &full) {
			break
		} else if err != nil || n > mvcc.RememberedBytesMax/1_000_000 {
			t.Fatalf("batch %d: %v", n, err)
		}
	}
	if h, err := c.head(name); err != nil || n < 15 || h.LastSeq != uint64(1000*n) {
		t.Fatalf("after %d batches: %v, %v", n, h, err)
	}
	c.tick(hourMillis / 2)
	c.collectAllNow(t)
	if got, err := c.remember(batch(0), hourMillis); err != nil || !got.Duplicate {
		t.Fatalf("a retry in a full stream: %v, %v", got, err)
	}
	before := c.bytes[0]
	c.tick(full.RetryAfterMs + 24*hourMillis)
	c.collectAllNow(t)
	if freed := before - c.bytes[0]; freed < int64(full.Bytes) {
		t.Errorf("%d bytes were freed, but the ids took %d", freed, full.Bytes)
	}
	if _, err := c.remember(batch(n), hourMillis); err != nil {
		t.Error(err)
	}
}

func TestInvalidRememberedAppends(t *testing.T) {
	for r, ms := range map[*vipkvpb.AppendRequest]int64{
		nil: hourMillis, withIDs("s", "a", ""): hourMillis, withIDs("s", "a"): weekMillis + 1, withIDs("s", "a"): 60_000,
	} {
		_, err := mvcc.Parse(mvcc.Request{Message: &vipkvpb.AppendRememberedRequest{Append: r, RememberMs: ms}})
		if !isA[*rpcerr.InvalidArgumentError](err) {
			t.Errorf("%v for %d ms: %v", r, ms, err)
		}
	}
}

func TestAddExpiring(t *testing.T) {
	c := newCluster()
	add := func(r *vipkvpb.AddExpiringRequest, want int64) (expiresMs int64) {
		t.Helper()
		r.Key, r.TtlMs = []byte("k"), 60_000
		resp, err := c.do(&mvcc.Request{Message: r})
		if got := mvcc.AnswerOf[*vipkvpb.NumberResponse](resp); err != nil || got.Value != want {
			t.Fatalf("got %v, %v; want %d", got, err, want)
		}
		item, err := c.get("k", 0)
		if err != nil {
			t.Fatal(err)
		}
		return item.ExpiresMs
	}
	first := &vipkvpb.AddExpiringRequest{By: 1, RequestId: requestID(1, baseMillis)}
	expires := add(first, 1)
	c.tick(30_000)
	if got := add(&vipkvpb.AddExpiringRequest{By: 1}, 2); got != expires || expires != baseMillis+1+60_000 {
		t.Errorf("the key expires at %d, then at %d", expires, got)
	}
	if got := add(&vipkvpb.AddExpiringRequest{Renew: true}, 2); got < expires+30_000 {
		t.Errorf("the renewed key expires at %d", got)
	}
	c.tick(61_000)
	if got := add(first, 1); got != 0 {
		t.Errorf("a retry has made the key again, until %d", got)
	}
	add(&vipkvpb.AddExpiringRequest{By: 5}, 5)
}

// A stream that is made again follows the tenant's default retention, and knows no ids of the deleted one.
func TestNewStreamInheritsNothing(t *testing.T) {
	c := newCluster()
	for round := range uint64(2) {
		if got, err := c.remember(withIDs("s", "a"), weekMillis); err != nil || got.Duplicate || got.FirstSeq != round+1 {
			t.Fatalf("round %d: %v, %v", round, got, err)
		}
		if got, err := c.remember(withIDs("s", "a"), weekMillis); err != nil || !got.Duplicate {
			t.Fatalf("round %d, sent again: %v, %v", round, got, err)
		}
		if h, err := c.head("s"); err != nil || h.KeepSet {
			t.Fatalf("round %d: %v, %v", round, h, err)
		}
		for _, r := range []*mvcc.Request{{Message: &vipkvpb.RetainRequest{Stream: []byte("s")}},
			{Message: &vipkvpb.DeleteStreamRequest{Stream: []byte("s")}}} {
			if _, err := c.do(r); err != nil {
				t.Fatal(err)
			}
		}
	}
}
