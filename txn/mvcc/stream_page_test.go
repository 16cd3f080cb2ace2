package mvcc_test

import (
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
