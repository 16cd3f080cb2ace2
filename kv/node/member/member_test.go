package member

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestCloseDoesNotPanicAfterAFailedAssemble(t *testing.T) {
	m, err := Open(Config{Engine: &failOnceEngine{}, Logger: slog.New(slog.DiscardHandler), FillRandom: fillRandom,
		SealerFor: func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return nullSealer{}, nil }})
	if err != nil {
		t.Fatal(err)
	}
	calls := raftstore.NewCalls(raftstore.CallsConfig{Clock: func() time.Duration { return 0 }})
	if err := m.Assemble(calls, StoreInfo{}, nil); err == nil {
		t.Fatal("Assemble accepted an empty configuration of the oracle: the test proves nothing")
	}
	m.Close()
}
