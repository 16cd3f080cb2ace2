package schedule

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The stores 1 to 6 are in the zones a, b, c, a, b, c. Store 1 leads the range, whose replicas are written as in the
// stories, with ! for one that the leader does not hear.
func TestSurvey(t *testing.T) {
	for _, c := range []struct {
		replicas       string
		cut            [2]proto.StoreID
		down, stopping proto.StoreID
		want           string
	}{
		{replicas: "1v 2v 3v", want: "spares 1"},
		{replicas: "1v 2v 4v", want: "spares 1; zone a"},
		{replicas: "1v 2v 3v 4v 5v", want: "spares 2"},
		{replicas: "1v 2v 3v 4v 5v", down: 3, want: "spares 1; zone a; zone b"},
		{replicas: "1v 2v 3v", down: 3, want: "spares 0; zone a; zone b; needs 1; needs 2"},
		{replicas: "1v 2v 3v", stopping: 3, want: "spares 0; zone a; zone b; needs 1; needs 2"},
		{replicas: "1v 2v 3v!", want: "spares 0; zone a; zone b; needs 1; needs 2; 3 is behind"},
		{replicas: "1v 2v 3v!", cut: [2]proto.StoreID{1, 3}, want: "spares 0; zone a; zone b; needs 1; needs 2"},
		{replicas: "1v 2v 3v", cut: [2]proto.StoreID{2, 3}, want: "spares 0; zone a; needs 1"},
		{replicas: "1v 2v 3v 4v 5v", cut: [2]proto.StoreID{2, 3}, want: "spares 1; zone a"},
		{replicas: "1v 2v 3out 6in", down: 6, want: "spares 0; zone a; zone b; needs 1; needs 2"},
		{replicas: "1v 2v 3v 6l!", want: "spares 1"},
		{replicas: "1v 2v! 3v", down: 3, want: "spares 0; stopped; needs 1; needs 2; 2 is behind; needs 3"},
		{replicas: "1v 2l", want: "spares 0; zone a; needs 1; 2 lacks; 3 lacks; 4 lacks; 5 lacks; 6 lacks"},
	} {
		r := &simRange{match: map[uint64]uint64{}}
		r.Desc, r.Leader, r.Reported = &internalpb.Descriptor{RangeId: 7, Epoch: &internalpb.Epoch{}}, 1, true
		for word := range strings.FieldsSeq(c.replicas) {
			parseWord(t, r, strings.TrimSuffix(word, "!"))
			r.Progress = append(r.Progress, &internalpb.ReplicaProgress{
				ReplicaId: r.Desc.NextReplicaId - 1, Match: 10, RecentlyActive: !strings.HasSuffix(word, "!")})
		}
		cluster := &Cluster{Ranges: []*Range{&r.Range}}
		for i, zone := range "abcabc" {
			cluster.Stores = append(cluster.Stores, Store{ID: proto.StoreID(i + 1), State: Live, Locality: []string{"", string(zone)}})
		}
		if c.down != 0 {
			cluster.Stores[c.down-1].State = Unreachable
		}
		p := New(DefaultConfig())
		p.Tick(cluster)
		links := Links{Stopping: map[proto.StoreID]bool{c.stopping: true},
			Cut: map[[2]proto.StoreID]bool{c.cut: true, {c.cut[1], c.cut[0]}: true}}
		for range 2 { // the second survey reads the range's summary
			if got := describeSurvey(p.Survey(cluster.Ranges, links, []string{"region", "zone"})); got != c.want {
				t.Errorf("%+v: %s", c, got)
			}
		}
	}
}

func describeSurvey(s Survey) string {
	parts := []string{fmt.Sprint("spares ", s.Survival.Nodes)}
	if s.Survival.StoppedRanges > 0 {
		parts = append(parts, "stopped")
	}
	for _, l := range s.Survival.Levels {
		for _, d := range l.AtRisk {
			parts = append(parts, l.Level+" "+d.Name)
		}
	}
	for id := proto.StoreID(1); id <= 6; id++ {
		if s.Votes[id].Needed > 0 {
			parts = append(parts, fmt.Sprint("needs ", id))
		}
		if s.Votes[id].Behind != 0 {
			parts = append(parts, fmt.Sprint(id, " is behind"))
		}
		if s.Votes[id].Lacking != 0 {
			parts = append(parts, fmt.Sprint(id, " lacks"))
		}
	}
	return strings.Join(parts, "; ")
}
