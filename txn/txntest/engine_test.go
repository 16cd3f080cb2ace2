package txntest_test

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/txntest"
)

func TestOracleDoesNotRepeatAfterAdvanceByZero(t *testing.T) {
	o := txntest.NewOracle(1000)
	first, _ := o.Timestamps(t.Context(), 1)
	o.Advance(0)
	if second, _ := o.Timestamps(t.Context(), 1); second <= first {
		t.Errorf("got %s after %s", second, first)
	}
}

func TestSpanDeletionIntoAnotherTenantIsRefused(t *testing.T) {
	e := txntest.NewEngine(nil)
	state, err := e.Begin(t.Context(), proto.FirstUserRange)
	if err != nil {
		t.Fatal(err)
	}
	b := &storage.Batch{}
	b.DeleteRange(keys.DataSpan(keys.Plain(7, []byte("a")), keys.Plain(8, []byte("a"))))
	err = e.Propose(t.Context(), proto.FirstUserRange, &internalpb.Command{
		EpochVersion: state.Descriptor.Epoch.Version, EvalTerm: state.Term,
		Kind: &internalpb.Command_Write{Write: &internalpb.WriteCommand{Tenant: 7, Batch: b.Bytes()}},
	})
	if err == nil {
		t.Error("tenant 7 deleted keys of tenant 8")
	}
}
