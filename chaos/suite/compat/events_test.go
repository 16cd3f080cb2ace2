package compat_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// listEvents returns all events of the cluster, in the form of contents.Events.
func listEvents(t *testing.T, admin *client.Admin) (lines []string) {
	events, _, err := admin.LatestEvents(t.Context(), &vipkvpb.ListEventsRequest{}, 0)
	must(t, err)
	for _, e := range events {
		lines = append(lines, fmt.Sprintf("%d at %d by %d: %s, range %d, node %d: %s",
			e.Seq, e.TimeMs, e.Reporter, e.Kind, e.RangeId, e.NodeId, e.Text))
		if e.Tenant != "" { // only events that were stored behind version.Push have one
			lines[len(lines)-1] += fmt.Sprintf(" [%s about %s]", e.Severity, e.Tenant)
		}
	}
	return lines
}

// checkEvents requires that the cluster's events begin with the old ones.
func checkEvents(t *testing.T, admin *client.Admin, old []string) {
	now := listEvents(t, admin)
	if len(old) == 0 || len(now) < len(old) || !slices.Equal(now[:len(old)], old) {
		t.Errorf("the events are\n%q\nand must begin with\n%q", now, old)
	}
}
