package schedule

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// splitOff adds an empty range on the first three stores, as a load's split does.
func (s *sim) splitOff(t *testing.T) *simRange {
	s.addRange(uint64(len(s.ranges) + 2))
	r := s.ranges[len(s.ranges)-1]
	parseWord(t, r, "2v")
	parseWord(t, r, "3v")
	return r
}

// loadRanges fills n ranges, of which up to four wait for their stores. It fails if a replica moves once its range has rows.
func (s *sim) loadRanges(t *testing.T, n int) {
	var waiting []*simRange
	filled := map[*simRange]*internalpb.Descriptor{}
	for round := range 20*n + 2*fillTicks {
		if len(waiting) < 4 && len(s.ranges) < n {
			waiting = append(waiting, s.splitOff(t))
		}
		waiting = slices.DeleteFunc(waiting, func(r *simRange) bool {
			if s.planner.Scatter(&r.Range) {
				return false
			}
			r.Bytes, filled[r] = 32<<20, r.Desc
			return true
		})
		if err := s.round(); err != nil {
			t.Fatal(err)
		}
		for r, desc := range filled {
			if r.Desc != desc {
				t.Fatalf("round %d: range %d moves with its rows:\n%s", round, r.ID(), strings.Join(s.trace, "\n"))
			}
		}
	}
	if len(filled) != n || len(s.planner.fills) > 0 {
		t.Fatalf("%d of %d ranges are filled, and the planner remembers %d", len(filled), n, len(s.planner.fills))
	}
}

func TestALoadedRangeIsWrittenWhereItStays(t *testing.T) {
	for _, stores := range []int{3, 4, 6, 12} {
		t.Run(fmt.Sprint(stores), func(t *testing.T) {
			s := newSim(1, stores, 0)
			s.loadRanges(t, 48)
			if why := s.unsettled(); why != "" {
				t.Error(why)
			}
		})
	}
}

// The load's splits put each range on a store that is short of space, where its rows would be refused.
func TestALoadAvoidsAStoreWithoutSpace(t *testing.T) {
	s := newSim(1, 6, 0)
	s.space = map[int]uint64{2: 6}
	for range 8 {
		r := s.splitOff(t)
		for s.planner.Scatter(&r.Range) {
			if err := s.round(); err != nil {
				t.Fatal(err)
			}
		}
		if r.replicaOn(3) != nil {
			t.Errorf("range %d is on %v", r.ID(), r.storesExcept(0))
		}
	}
}

func TestALoadMovesNoLeaderOfOtherTenants(t *testing.T) {
	s := newSim(1, 3, 0)
	other := s.splitOff(t)
	for range 30 {
		s.planner.Scatter(&s.splitOff(t).Range)
		if err := s.round(); err != nil || other.Leader != 1 {
			t.Fatalf("store %d leads the other range (%v):\n%s", other.Leader, err, strings.Join(s.trace, "\n"))
		}
	}
}

func TestScatteringKeepsAReplicaInEachZone(t *testing.T) {
	s := newSim(1, 0, 0)
	for i := range 9 {
		s.join([]string{fmt.Sprint("zone", i%3)})
	}
	s.loadRanges(t, 18)
	used := map[uint64]bool{}
	for _, r := range s.ranges {
		zones := map[uint64]bool{}
		for _, rep := range r.Desc.Replicas {
			zones[rep.StoreId%3], used[rep.StoreId] = true, true
		}
		if len(zones) != 3 {
			t.Errorf("range %d is on %v", r.ID(), r.storesExcept(0))
		}
	}
	if len(used) != 9 {
		t.Errorf("only %d stores have replicas", len(used))
	}
}

func TestALoadDoesNotWaitForAStuckMove(t *testing.T) {
	s := newSim(1, 6, 0)
	s.planner = New(DefaultConfig())
	s.planner.Scatter(&s.splitOff(t).Range)
	r, ticks := s.splitOff(t), 0
	for ; s.planner.Scatter(&r.Range) && ticks <= scatterHurryTicks; ticks++ {
		s.decide() // no step is carried out
	}
	if ticks != scatterHurryTicks || len(s.planner.Scattering()) > 0 {
		t.Errorf("the load waited for %d ticks, and nodes still hurry for %v", ticks, s.planner.Scattering())
	}
}

func TestScatteringEndsWhenItNeedsAStoreThatHasFailed(t *testing.T) {
	for name, fail := range map[string]func(*view){
		"":                          func(*view) {},
		"the only successor dies":   func(v *view) { v.load(3).State = Lost },
		"the only successor drains": func(v *view) { v.load(3).Draining = true },
		"a target is silent":        func(v *view) { v.load(5).State = Unreachable },
	} {
		s := newSim(1, 5, 0)
		r := s.splitOff(t)
		s.decide()
		parseWord(t, r, "4l")
		parseWord(t, r, "5l")
		o := newOperator(&r.Range, MoveReplica, scatterReason, step{action: enterJoint,
			promote: []proto.StoreID{4, 5}, remove: []uint64{r.replicaOn(1).ReplicaId, r.replicaOn(2).ReplicaId}})
		fail(s.planner.view)
		if runs := s.planner.advanceOne(o, &r.Range); runs != (name == "") {
			t.Errorf("after the failure %q, the operator runs: %v", name, runs)
		}
	}
}
