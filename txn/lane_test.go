package txn

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func TestIdleLanesAreFewAndUsedOnesStay(t *testing.T) {
	e := &Executor{}
	e.mu.lanes = map[laneID]*lane{}
	used := e.lane(laneID{rangeID: 1})
	for tenant := range proto.TenantID(10 * laneSweepSlack) {
		e.releaseLane(e.lane(laneID{2, tenant}), 1)
		if n := len(e.mu.lanes); n > laneSweepSlack+2 {
			t.Fatalf("%d lanes", n)
		}
	}
	if e.lane(laneID{rangeID: 1}) != used {
		t.Error("a lane in use was replaced")
	}
}
