package journal_test

import (
	"testing"

	"github.com/vipkv/vipkv/kv/standby/journal"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The only store below its reserve gets no trims, so it goes on reporting a journal that the others have dropped.
func TestStoreThatGetsNoEntriesDropsNoJournal(t *testing.T) {
	const live = vipkvpb.NodeState_NODE_STATE_LIVE
	roomy := &internalpb.StoreStatus{State: live, JournalShare: 0.01}
	filling, low := &internalpb.StoreStatus{State: live, JournalShare: 1}, &internalpb.StoreStatus{State: live, JournalShare: 1, LowDisk: true}
	for i, c := range []struct {
		stores []*internalpb.StoreStatus
		want   float64
	}{{[]*internalpb.StoreStatus{roomy, roomy, filling}, 1}, {[]*internalpb.StoreStatus{roomy, roomy, low}, 0.01},
		{[]*internalpb.StoreStatus{roomy, low, low}, 1}} {
		var b journal.Backlog
		if b.CountStores(c.stores); b.DiskShare != c.want {
			t.Errorf("case %d: the share is %v", i, b.DiskShare)
		}
	}
}
