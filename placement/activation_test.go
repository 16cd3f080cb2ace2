package placement

import (
	"slices"
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The planner compares localities by position, so a level that a node omits must keep its place.
func TestZoneIsNotComparedWithRegion(t *testing.T) {
	node := &internalpb.NodeInfo{Locality: map[string]string{"zone": "a"}}
	a := &activation{ranges: newRangeMap(), members: []*member{{rec: &internalpb.NodeRecord{Node: node}}}}
	got := a.plannerInput([]string{"region", "zone", "rack"}).Stores[0].Locality
	if !slices.Equal(got, []string{"", "a", ""}) {
		t.Errorf("locality %q", got)
	}
}
