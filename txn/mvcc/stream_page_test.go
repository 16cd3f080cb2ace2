package mvcc_test

import (
	"fmt"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto/codec"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func (c *cluster) readEncoded(r *vipkvpb.ReadRequest) (*vipkvpb.ReadResponse, error) {
	p, err := mvcc.NewReadPlan(testTenant, r)
	if err != nil {
		return nil, err
	}
	p.Encoded = true
	err = c.run(p, nil)
	return p.Response(), err
}

// received returns a message as a client gets it.
func received(t rapid.TB, sent gproto.Message) gproto.Message {
	m := sent.ProtoReflect().New().Interface()
	b, err := codec.Marshal(sent)
	if err == nil {
		err = gproto.Unmarshal(b, m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestEncodedPageHasNoGaps(t *testing.T) {
	for missing := range uint64(4) {
		c, name := newCluster(), []byte("s")
		if _, err := c.append(&vipkvpb.AppendRequest{Stream: name,
			Records: []*vipkvpb.Record{record("", "a"), record("", "b"), record("", "c")}}); err != nil {
			t.Fatal(err)
		}
		var damage storage.Batch
		damage.DeleteRange(keys.DataSpan(keys.StreamRecord(testTenant, name, missing), keys.StreamRecord(testTenant, name, missing+1)))
		c.store.Apply(&damage)
		for _, reverse := range []bool{false, true} {
			page, err := c.readEncoded(&vipkvpb.ReadRequest{Stream: name, Reverse: reverse})
			count, _ := codec.CountRecords(codec.EncodedRecords(page))
			if missing == 0 && count != 3 || missing != 0 && !isA[*rpcerr.IntegrityError](err) {
				t.Errorf("without record %d, reverse %v: %d encoded records, %v", missing, reverse, count, err)
			}
		}
	}
}

// A Truncate runs between the commands of a Read. The records read before it are a page. If there are none, the read
// starts again at the new floor.
func TestReadOverTruncate(t *testing.T) {
	for _, test := range []struct {
		after   uint64
		limit   uint32
		reverse bool
		when    int // number of commands before the Truncate
		want    string
	}{
		{0, 0, false, 1, "[7 8 9] more false"}, // the first command returned only the head: the read starts again
		{2, 0, false, 1, "below floor"},        // starts again, below the new floor
		{0, 0, false, 2, "[1 2 3] more true"},  // the records of the first range were read before
		{0, 2, false, 2, "[1 2] more true"},
		{0, 0, false, 9, "[1 2 3 4 5 6 7 8 9] more false"},
		{0, 0, true, 1, "[9 8 7] more true"},
		{0, 0, true, 2, "[9 8 7 6 5 4] more true"},
		{0, 0, true, 9, "[9 8 7 6 5 4 3 2 1] more false"},
	} {
		c := newCluster()
		for range 9 {
			rec := &vipkvpb.Record{Body: make([]byte, 16<<10)} // with an id block each, so that the range may be split there
			req := &vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{rec}}
			if _, err := c.append(req); err != nil {
				t.Fatal(err)
			}
		}
		for _, seq := range []uint64{4, 8} {
			c.split(keys.StreamRecord(testTenant, []byte("s"), seq))
		}
		commands := 0
		read := &vipkvpb.ReadRequest{Stream: []byte("s"), AfterSeq: test.after, Limit: test.limit, Reverse: test.reverse}
		resp, err := c.read(read, func() {
			if commands++; commands == test.when {
				if _, err := c.truncate(&vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: 7}); err != nil {
					t.Fatal(err)
				}
			}
		})
		got := "below floor"
		if !isA[*rpcerr.BelowFloorError](err) {
			var seqs []uint64
			for _, rec := range resp.GetRecords() {
				seqs = append(seqs, rec.Seq)
			}
			got = fmt.Sprint(seqs, " more ", resp.GetMore())
		}
		if got != test.want {
			t.Errorf("%+v: %s (%v)", test, got, err)
		}
	}
}
