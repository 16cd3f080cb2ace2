package problem

import (
	"testing"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestAges(t *testing.T) {
	var ages Ages
	ageAt := func(nowMs int64, node uint64) int64 {
		p := New(NodeDrained, node, "text")
		ages.Stamp(nowMs, []*vipkvpb.Problem{p})
		return p.AgeMs
	}
	for _, step := range []struct {
		why        string
		nowMs, age int64
		node       uint64
	}{
		{"new", 1000, 0, 1},
		{"lasts", 6000, 5000, 1},
		{"another node's", 7000, 0, 2},
		{"has ended in between", 8000, 0, 1},
		{"may have ended while nobody looked", 9000 + forgetAfterMs, 0, 1},
	} {
		if got := ageAt(step.nowMs, step.node); got != step.age {
			t.Errorf("%s: age %d, want %d", step.why, got, step.age)
		}
	}
}
