package admission

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// The second tenant's watches put the first one above its share.
func TestWatchesAtTheirLimitStillGetChanges(t *testing.T) {
	c := newControl(nil)
	budgetOf := func(id proto.TenantID) WatchBudget { return WatchBudget{c, owner{c.tenants, party{tenant: id}}} }
	for id := range proto.TenantID(2) {
		var err error
		for err == nil {
			err = budgetOf(1 + id).AddWatch(1 << 10)
		}
		if !rpcerr.IsTooManyWatches(err) {
			t.Errorf("a watch beyond the limit: %v", err)
		}
	}
	if err := budgetOf(1).Take(changeBytesMax / 2); err != nil {
		t.Error(err)
	}
	if budgetOf(1).Take(1) == nil {
		t.Error("one tenant queues more than half of the changes")
	}
}
