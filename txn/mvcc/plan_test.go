package mvcc_test

import (
	"testing"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A read from the start of a stream begins again if a Truncate removes its first records. If that happens too often,
// the caller must be told to retry; the node has not failed.
func TestReadOvertakenByTruncationsMayBeRetried(t *testing.T) {
	c, stream := newCluster(), []byte("s")
	req := &vipkvpb.AppendRequest{Stream: stream}
	for range 300 { // a stream can be split only below its open records
		req.Records = append(req.Records, record("", "body"))
	}
	if _, err := c.append(req); err != nil {
		t.Fatal(err)
	}
	c.split(keys.StreamRecord(testTenant, stream, 18))
	floor := uint64(1)
	resp, err := c.read(&vipkvpb.ReadRequest{Stream: stream}, func() {
		floor++
		if _, err := c.truncate(&vipkvpb.TruncateRequest{Stream: stream, BeforeSeq: floor}); err != nil {
			t.Fatal(err)
		}
	})
	if !isA[*rpcerr.ThrottledError](err) {
		t.Errorf("got %v, %v", resp, err)
	}
}
