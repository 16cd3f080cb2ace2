package txn_test

import (
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// The engine in memory skips no versions, like a memtable. Heads are read through a second iterator.
func TestRoundReadsNoHeadOfAnUnchangedStream(t *testing.T) {
	b := newReceiptBench(t)
	old := b.append(b.exec, nil, "old")
	b.views.Store(0)
	req := request(1)
	req.Message = &internalpb.RoundRequest{Streams: true, From: old.Version}
	resp, err := execute(t.Context(), b.exec, req)
	if changes := mvcc.AnswerOf[*internalpb.RoundResponse](resp).GetChanges(); err != nil || len(changes) > 0 || b.views.Load() != 1 {
		t.Errorf("got %v and %v from %d iterators", changes, err, b.views.Load())
	}
}
