package txntest_test

import (
	"testing"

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
