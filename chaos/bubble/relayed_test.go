package bubble_test

import (
	"testing"
	"time"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A node that is cut off from the placement driver signs its heartbeats and sends them through the third node.
func TestHeartbeatsGoAroundACut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, 3, options(t))
		w.sleep(2 * time.Second)
		leader, driver := w.apart()
		w.Net.Cut(w.Addr(leader), w.Addr(driver))
		w.Net.Cut(w.Addr(driver), w.Addr(leader))
		w.sleep(20 * time.Second)
		s, err := w.Status(t.Context())
		must(t, err)
		for _, n := range s.Nodes {
			if n.State != vipkvpb.NodeState_NODE_STATE_LIVE || s.PlacementLeaderNode != uint64(driver) {
				t.Errorf("the driver is on node %d, and sees %v", s.PlacementLeaderNode, n)
			}
		}
		w.mend()
		w.finish(0)
	})
}
