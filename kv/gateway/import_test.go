package gateway

import (
	"errors"
	"testing"

	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestImportNeedsItsGate(t *testing.T) {
	c := &Conversations{Gateway: New(Config{ClusterVersion: version.Fixed(version.Push - 1)})}
	_, err := c.Import(t.Context(), &vipkvpb.ImportRequest{})
	if _, ok := errors.AsType[*version.ClosedError](err); !ok {
		t.Error(err)
	}
}

func TestRetentionGoesByOriginalTimes(t *testing.T) {
	const nowMs, dayMs = 1_800_000_000_000, 24 * 3600 * 1000
	r, _, _ := hookedRouter()
	add := &vipkvpb.AppendRequest{Stream: []byte("s"),
		Records: []*vipkvpb.Record{{TimeMs: nowMs - 9*dayMs}, {TimeMs: nowMs - 8*dayMs}, {TimeMs: nowMs - 6*dayMs}, {}}}
	for _, req := range []*mvcc.Request{{Message: &internalpb.ImportRecordsRequest{Append: add}}, retain("s", 7*dayMs)} {
		if _, err := sendTo(t, r, req); err != nil {
			t.Fatal(err)
		}
	}
	sweep := Retention{Router: r, NowMs: func() int64 { return nowMs }}
	if _, err := sweep.Sweep(t.Context(), 7); err != nil || floorOf(t, r, "s").FloorSeq != 3 {
		t.Errorf("%v, %v", floorOf(t, r, "s"), err)
	}
}
