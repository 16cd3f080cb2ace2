package member

import (
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/traffic"
)

func TestASplitWithoutEffectRequestsNoHeartbeat(t *testing.T) {
	r := &reporter{ranges: &rangesServer{meter: &traffic.Meter{}}, wait: wait.Real{}, running: map[proto.RangeID]bool{},
		wake: make(chan struct{}, 1), stepEnded: make(chan struct{}, 1)}
	r.hurried.Store(true)
	r.startStep(t.Context(), &internalpb.AdminRangeRequest{RangeId: 2,
		Step: &internalpb.AdminRangeRequest_Split{Split: &internalpb.SplitStep{LoadPieces: 2}}})
	r.awaitSteps()
	if len(r.wake) > 0 {
		t.Error("the step requests a heartbeat, whose answer would repeat it")
	}
}
