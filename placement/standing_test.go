package placement

import (
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// Whichever links are cut, a node may stop if all others are in good standing (I11), and a node that nobody reaches
// discredits no other.
func TestStandingUnderEveryPatternOfCuts(t *testing.T) {
	a, cfg := whole(t).driver.mu.act, DefaultConfig()
	links := [][2]uint64{{1, 2}, {1, 3}, {2, 1}, {2, 3}, {3, 1}, {3, 2}}
	for pattern := range 1 << (2 * len(links)) { // for each link a bit for unreached, and one for unconfirmed
		ends := map[uint64]int{}
		pairs := map[uint64]bool{} // by the sum of both ends
		for _, m := range a.members {
			m.unreached, m.unconfirmed = nil, nil
		}
		for i, l := range links {
			m := a.member(proto.StoreID(l[0]))
			if pattern>>(2*i)&1 != 0 {
				m.unreached = append(m.unreached, l[1])
			}
			if pattern>>(2*i)&2 != 0 {
				m.unconfirmed = append(m.unconfirmed, l[1])
			}
			if pattern>>(2*i)&3 != 0 && !pairs[l[0]+l[1]] {
				pairs[l[0]+l[1]] = true
				ends[l[0]]++
				ends[l[1]]++
			}
		}
		votes := a.survey(&cfg)
		bad := slices.DeleteFunc(slices.Clone(a.members), func(m *member) bool { return m.standing.WhyNot == "" })
		for _, m := range a.members {
			if (len(bad) == 0 || len(bad) == 1 && bad[0] == m) && votes[m.store()].Needed > 0 {
				t.Fatalf("pattern %b: all but node %d are in good standing, and it is needed", pattern, m.node())
			}
			if len(pairs) == 2 && ends[uint64(m.node())] == 2 && !slices.Equal(bad, []*member{m}) {
				t.Fatalf("pattern %b: only node %d is cut off, and %d nodes are in bad standing", pattern, m.node(), len(bad))
			}
		}
	}
}

func TestStandingOfSurvivorsAndOfANodeThatIsBehind(t *testing.T) {
	c := whole(t)
	c.behind = 2
	c.second(1, 2, 3)
	c.second(1, 2, 3)
	if s := c.heartbeat(2).Standing; s.WhyNot != "its replica of range 1 is catching up" || s.OthersDown {
		t.Errorf("while it receives a snapshot: %v", s)
	}
	c.behind = 0
	c.kill(3)
	for range 5 {
		c.second(1, 2)
	}
	for store := uint64(1); store <= 2; store++ {
		if s := c.heartbeat(store).Standing; s.WhyNot != "" || !s.OthersDown {
			t.Errorf("store %d without store 3: %v", store, s)
		}
	}
}

// A status call surveys the cluster between two ticks, when the planner does not know yet that a node is back.
func TestReturningNodeHasNoStandingBeforeItsReplicasAreChecked(t *testing.T) {
	c := whole(t)
	c.kill(3)
	for range 5 {
		c.second(1, 2)
	}
	c.heartbeat(3)
	c.view()
	if s := c.heartbeat(3).Standing; s.WhyNot == "" {
		t.Error("it is in good standing, although its leaders do not hear it")
	}
}
