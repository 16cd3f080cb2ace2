package mvcc_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// importing returns a request for the stream s, with one record of a sender for each time.
func importing(sender string, timesMs ...int64) *internalpb.ImportRecordsRequest {
	add := &vipkvpb.AppendRequest{Stream: []byte("s")}
	for i, ms := range timesMs {
		add.Records = append(add.Records, &vipkvpb.Record{ClientId: fmt.Sprint(ms, "-", i), Body: []byte("hi"), Sender: sender, TimeMs: ms})
	}
	return &internalpb.ImportRecordsRequest{Append: add}
}

func (c *cluster) times(t *testing.T) (ms []int64) {
	page, err := c.read(&vipkvpb.ReadRequest{Stream: []byte("s"), Limit: 1000}, nil)
	check(t, err)
	for _, rec := range page.Records {
		ms = append(ms, rec.TimeMs)
	}
	return ms
}

func TestOriginalTimesNeverFall(t *testing.T) {
	c := newCluster()
	try := func(timesMs ...int64) error {
		_, err := ask[*internalpb.ImportRecordsResponse](c, importing("", timesMs...))
		return err
	}
	check(t, try(1000, 2000, 2000))
	check(t, try(1000, 2000, 2000)) // a duplicate, although its times are past
	for _, times := range [][]int64{{3000, 2999}, {0, 3000}, {-1}} {
		if err := try(times...); !isA[*rpcerr.InvalidArgumentError](err) {
			t.Errorf("%v: %v", times, err)
		}
	}
	_, err := c.redact(&vipkvpb.RedactRequest{Stream: []byte("s"), Seq: 3})
	check(t, err)
	for _, times := range [][]int64{{1999}, {3000, baseMillis + hourMillis}} {
		if err := try(times...); !isA[*rpcerr.StreamConflictError](err) {
			t.Errorf("%v: %v", times, err)
		}
	}
	_, err = c.append(importing("ada", 5000).Append) // Append ignores both fields
	check(t, err)
	if err := try(6000); !isA[*rpcerr.StreamConflictError](err) {
		t.Errorf("after an append: %v", err)
	}
	h, err := c.head("s")
	if got := c.times(t); err != nil || !h.OriginalTimes || !slices.Equal(got, []int64{1000, 2000, 2000, 0}) {
		t.Errorf("the times are %v, the head %v, %v", got, h, err)
	}
	_, err = c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 5})
	check(t, err)
	check(t, try(500)) // only readable records count
}

// An erasure that runs between the two commands of an import deletes the sender's entry. The records must not be appended
// then, because no later erasure would find them.
func TestImportedSenderIsAlwaysInTheIndex(t *testing.T) {
	c := newCluster()
	check(t, c.setMembers(adding("s", "ada")))
	r := importing("bob", 0)
	r.Append.Records = append(r.Append.Records, &vipkvpb.Record{Sender: "ada"})
	attempt := func(want ...string) {
		t.Helper()
		resp, err := ask[*internalpb.ImportRecordsResponse](c, r)
		if err != nil || !slices.Equal(resp.Unindexed, want) || (resp.Appended == nil) != (len(want) > 0) {
			t.Fatalf("%v, %v; want the senders %q", resp, err, want)
		}
	}
	index := func() {
		resp, err := ask[*internalpb.IndexSendersResponse](c, &internalpb.IndexSendersRequest{Stream: []byte("s"), Users: []string{"bob"}})
		check(t, err)
		r.Indexed, r.IndexedAt = []string{"bob"}, resp.Version
	}
	erase := func() uint64 {
		entry := c.listed(t, "bob", true, 0)[0]
		resp, err := ask[*internalpb.EraseSenderResponse](c, &internalpb.EraseSenderRequest{Stream: []byte("s"), User: "bob", FromSeq: 1})
		check(t, err)
		_, err = ask[*internalpb.Empty](c, &internalpb.DropIndexRequest{User: "bob", Left: true, Entry: entry})
		check(t, err)
		return resp.Records
	}
	attempt("bob")
	index()
	erase()
	attempt("bob")
	index()
	attempt()
	if n := erase(); n != 1 {
		t.Errorf("the erasure has found %d records", n)
	}
}

func TestMendKeepsOriginalTimesInOrder(t *testing.T) {
	c, times := newCluster(), make([]int64, 600)
	for i := range times {
		times[i] = int64(1000 + i)
	}
	_, err := ask[*internalpb.ImportRecordsResponse](c, importing("", times...))
	check(t, err)
	c.split(keys.StreamRecord(testTenant, []byte("s"), 100))
	c.split(keys.StreamRecord(testTenant, []byte("s"), 200))
	c.recoverFrom(t, []storage.Reader{c.store.NewView(), nil, c.store.NewView()})
	if got := c.times(t); len(got) != len(times) || !slices.IsSorted(got) || got[150] != times[98] {
		t.Errorf("the times are %v", got)
	}
}

func TestLoadRefusesATimeAfterTheAppend(t *testing.T) {
	c := newCluster()
	load := func(timeMs int64) error {
		_, err := c.do(&mvcc.Request{Message: &vipkvpb.LoadRequest{Streams: []*vipkvpb.LoadedStream{{Name: []byte("s"),
			Records: []*vipkvpb.Record{{Seq: 1, TimeMs: timeMs}}, Head: &vipkvpb.HeadResponse{FloorSeq: 1, LastSeq: 1}}}}})
		return err
	}
	if err := load(baseMillis + hourMillis); !isA[*rpcerr.InvalidArgumentError](err) {
		t.Error(err)
	}
	if check(t, load(1000)); !slices.Equal(c.times(t), []int64{1000}) {
		t.Error(c.times(t))
	}
}
