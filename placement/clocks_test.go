package placement

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// The problems name the wrong clocks only. A wrong cluster's time is a single problem; correct clocks are not
// reported for it.
func TestWrongClocksAreNamed(t *testing.T) {
	const hour = 3600_000
	for _, c := range []struct {
		what      string
		of        []int64 // of nodes 1 and on
		behind    int64
		uncertain bool
		want      []string // first the problems of the nodes, then that of the cluster
	}{
		{"all are right", []int64{0, 4000, -4000}, 0, false, []string{"", "", "", ""}},
		{"one is wrong", []int64{0, 0, -hour}, 0, false, []string{"", "", "1h0m0s behind", ""}},
		{"the time is behind", []int64{hour, hour, 0}, hour, false,
			[]string{"", "", "1h0m0s behind", "is 1h0m0s behind the nodes' clocks"}},
		{"the time is ahead", []int64{-hour, -hour, -hour}, -hour, false,
			[]string{"", "", "", "is 1h0m0s ahead of the nodes' clocks, so tokens and credentials expire early"}},
		{"a full stop", []int64{hour, -hour}, 0, true, []string{"1h0m0s ahead", "1h0m0s behind", "not certain"}},
	} {
		k := clocks{offsets: map[proto.NodeID]int64{}, lagMs: c.behind, uncertain: c.uncertain}
		var got []string
		for i, ms := range c.of {
			k.offsets[proto.NodeID(i+1)] = ms
			got = append(got, k.problemOf(proto.NodeID(i+1)))
		}
		got = append(got, k.problem())
		for i, want := range c.want {
			if (want == "") != (got[i] == "") || !strings.Contains(got[i], want) {
				t.Errorf("%s: %q, want %q", c.what, got, c.want)
			}
		}
	}
	if p := (&clocks{}).problemOf(1); p != "" {
		t.Errorf("a node whose clock is not known: %s", p)
	}
}
