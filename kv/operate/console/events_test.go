package console

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/event"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTheOverviewShowsRestartsAndCrashes(t *testing.T) {
	later := time.Now().Add(time.Hour)
	s := &source{cache: cache{entries: map[string]*entry{
		"tenants": {value: tenantList{}, expires: later},
		"events": {expires: later, value: []*vipkvpb.ClusterEvent{
			{Kind: string(event.Node), Severity: string(event.Warning), NodeId: 3, Text: "restarted after a crash"},
			{Kind: string(event.Split), Severity: string(event.Info), RangeId: 7, Text: "was split"},
			{Kind: string(event.Node), Severity: string(event.Info), NodeId: 2, Text: "restarted with version"},
		}},
	}}}
	rows := s.recentEventsPart(t.Context(), query{})[0].Table.Rows
	if text := fmt.Sprint(rows); len(rows) != 2 || !strings.Contains(text, "after a crash") || !strings.Contains(text, "with version") {
		t.Errorf("the overview has %s", text)
	}
}
