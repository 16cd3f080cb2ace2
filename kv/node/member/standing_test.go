package member

import (
	"strings"
	"testing"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Each character is a second: + is a good verdict, - a bad one, d a bad one while another node is down, and a space none.
func TestStandingFollowsVerdicts(t *testing.T) {
	for verdicts, want := range map[string]string{
		"--d+":          "nnny",
		"+---+---+":     "yyyyyyyyy",
		"+-----d+":      "yyyyynny",
		"+--dddddd----": "yyyyyyyyyyyyy",
		"+    -+":       "y    ny",
		"+  -":          "y  y",
	} {
		var s standing
		got := ""
		for second, v := range verdicts {
			verdict := &internalpb.Standing{OthersDown: v == 'd'}
			if v == ' ' {
				got += " "
				continue
			} else if v != '+' {
				verdict.WhyNot = "behind"
			}
			s.observe(verdict, int64(second)*1000, 3*time.Second)
			got += map[bool]string{true: "y", false: "n"}[s.reliable]
		}
		if got != want {
			t.Errorf("%q: %q, want %q", verdicts, got, want)
		}
	}
}

func TestVerdictUnderAnOlderDriver(t *testing.T) {
	type health = internalpb.ClusterHealth
	for _, c := range []struct {
		health               *health
		unconfirmed, reached []uint64
		want                 string
	}{
		{&health{Nodes: 3, LiveNodes: 3}, nil, []uint64{2, 3}, ""},
		{&health{Nodes: 3, LiveNodes: 3}, []uint64{3}, []uint64{2}, "node 3"},
		{&health{Nodes: 4, LiveNodes: 3}, []uint64{4}, []uint64{2, 3}, ""},
		{&health{Nodes: 4, LiveNodes: 3}, []uint64{3, 4}, []uint64{2, 3}, "node 3"},
		{&health{Nodes: 3, LiveNodes: 3, UnderReplicated: 1}, nil, []uint64{2, 3}, "too old"},
	} {
		got := verdictOf(&internalpb.HeartbeatResponse{Health: c.health}, c.unconfirmed, c.reached).WhyNot
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%v: %q", c, got)
		}
	}
}
