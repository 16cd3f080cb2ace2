package admission

import (
	"fmt"
	"testing"
)

func TestAGreedyUserLeavesRoomForOthers(t *testing.T) {
	for _, r := range []resource{slots, received, unsent, connections, watchCalls, watchBytes, changeBytes} {
		var total amounts
		total[r] = 8000
		p, taken := newPool(total), map[party]int64{}
		fill := func(by party, most int64) int64 {
			for taken[by] < most && p.take(by, r, 1) {
				taken[by]++
			}
			return taken[by]
		}
		ada := party{tenant: 1, user: "ada"}
		if n := fill(ada, 8000); n != 4000 {
			t.Errorf("%v: a user who is alone gets %d, not the tenant's half", r, n)
		}
		fill(party{tenant: 1, user: "also greedy"}, 8000)
		if fill(party{tenant: 1, user: "bob"}, 50) < 50 || fill(party{tenant: 1}, 50) < 50 || p.take(ada, r, 1) {
			t.Errorf("%v: beside two greedy users: %v", r, taken)
		}
		for i := range 2000 {
			fill(party{tenant: 1, user: fmt.Sprint(i)}, 8000)
		}
		if used := p.totalHeld(r); used > 5000 || fill(party{tenant: 2}, 1500) < 1500 {
			t.Errorf("%v: a tenant with many users holds %d, more than five eighths", r, used)
		}
		for by, n := range taken {
			p.add(by, r, -n)
		}
		if len(p.held) > 0 {
			t.Errorf("%v: %d parties are left", r, len(p.held))
		}
	}
}
