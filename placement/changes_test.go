package placement

import (
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// A heartbeat with changes leaves the other ranges as they are, and counts only after the one before it.
func TestHeartbeatWithChangesOnly(t *testing.T) {
	c := newCluster(t)
	c.second(1)
	changes := func(notLed ...uint64) (wantsAll bool, leaders [2]uint64) {
		t.Helper()
		c.seq++
		resp, err := c.driver.Heartbeat(t.Context(), &internalpb.HeartbeatRequest{
			Store:    &internalpb.StoreInfo{StoreId: 1, NodeId: 1, BootEpoch: 1},
			Sequence: c.seq, ChangesOnly: true, NotLed: notLed})
		if err != nil {
			t.Fatal(err)
		}
		loc, err := c.driver.Lookup(t.Context(), &internalpb.LookupRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return resp.WantsAll, [2]uint64{loc.Ranges[0].LeaderStore, loc.Ranges[1].LeaderStore}
	}
	if wantsAll, leaders := changes(2); wantsAll || leaders != [2]uint64{1, 0} {
		t.Errorf("range 2 lost its leader: wants all %v, leaders %v", wantsAll, leaders)
	}
	c.seq++
	if wantsAll, leaders := changes(1); !wantsAll || leaders[0] != 1 {
		t.Errorf("after a lost heartbeat: wants all %v, leaders %v", wantsAll, leaders)
	}
	c.second(1)
	c.driver = active(t, c.state, c.clock, 2)
	if wantsAll, _ := changes(); !wantsAll {
		t.Error("a new driver is content with changes")
	}
}
