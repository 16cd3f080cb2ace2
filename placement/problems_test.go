package placement

import (
	"slices"
	"testing"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func TestProblemsAgeWhileNobodyAsks(t *testing.T) {
	c := whole(t)
	c.kill(2)
	for range 20 {
		c.second(1, 3)
	}
	v, _ := c.view()
	var kinds []string
	for i, p := range v.ProblemDetails {
		if kinds = append(kinds, p.Kind); p.Text != v.Problems[i] || p.AgeMs < 10_000 || p.AgeMs > 22_000 || p.Command == "" {
			t.Errorf("problem %v", p)
		}
	}
	if !slices.Equal(kinds, []string{"node-down", "replicas"}) || v.ProblemDetails[0].NodeId != 2 {
		t.Errorf("problems %v", v.ProblemDetails)
	}
}

func TestPartsOfTheView(t *testing.T) {
	c := whole(t)
	all, _ := c.view()
	v, err := c.driver.ClusterView(t.Context(), &internalpb.ClusterViewRequest{WithoutRanges: true})
	if err != nil || len(v.Ranges) != 0 || len(v.Stores) != 3 || v.Health.Ranges != 2 {
		t.Errorf("without ranges: %v, %v", v, err)
	}
	for _, want := range all.Ranges {
		v, err := c.driver.ClusterView(t.Context(),
			&internalpb.ClusterViewRequest{RangesLimit: 1, RangesFrom: want.Range.Desc.Start})
		if err != nil || len(v.Ranges) != 1 || v.Ranges[0].Range.Desc != want.Range.Desc {
			t.Errorf("page: %v, %v", v, err)
		}
	}
}
