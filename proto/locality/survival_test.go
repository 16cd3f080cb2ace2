package locality

import (
	"strings"
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestSurvivalInWords(t *testing.T) {
	level := func(name string, domains uint32, atRisk ...string) *vipkvpb.FailureLevel {
		l := &vipkvpb.FailureLevel{Level: name, Domains: domains}
		for i, d := range atRisk {
			l.AtRisk = append(l.AtRisk, &vipkvpb.FailureDomain{Name: d, Ranges: uint32(i + 1), RangeId: 7})
		}
		return l
	}
	type levels = []*vipkvpb.FailureLevel
	for _, c := range []struct {
		s              *vipkvpb.Survival
		text, warnings string
	}{
		{&vipkvpb.Survival{Nodes: 2}, "survives the loss of any 2 nodes", ""},
		{&vipkvpb.Survival{Nodes: 1, Levels: levels{level("region", 1, "eu"), level("zone", 3)}},
			"survives the loss of any node or any zone, but not of region eu", ""},
		{&vipkvpb.Survival{Levels: levels{level("zone", 3, "a", "b")}}, "may not survive the loss of one more node, nor of zone a or b",
			"the loss of zone a would stop 1 range (first: 7); the loss of zone b would stop 2 ranges (first: 7)"},
		{&vipkvpb.Survival{Nodes: 1, Levels: levels{level("rack", 9, "1", "2", "3", "4", "5", "6", "7")}},
			"survives the loss of any node, but not of rack 1, 2, 3, 4, 5 or 2 more", ""},
		{&vipkvpb.Survival{StoppedRanges: 3}, "has no quorum for 3 ranges", ""},
	} {
		if text, warnings := Survives(c.s), strings.Join(Warnings(c.s), "; "); text != c.text || warnings != c.warnings {
			t.Errorf("%v:\n%s\n%s", c.s, text, warnings)
		}
	}
}

func TestNodesWithoutALabelThatOthersHave(t *testing.T) {
	nodes := []*vipkvpb.Node{{Id: 1, Locality: map[string]string{"region": "eu", "zone": "a", "rack": "1"}},
		{Id: 2, Locality: map[string]string{"region": "eu"}}, {Id: 3, Locality: map[string]string{"region": "eu"}}}
	if got := Unlabelled(nodes); len(got) != 1 || !strings.HasPrefix(got[0], "the label zone is missing on 2 of 3 nodes (first: 2)") {
		t.Error(got)
	}
	if got := Unlabelled(nodes[1:]); got != nil {
		t.Error(got)
	}
}
