package schedule

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// pairsByLevel counts for each level, the outermost first, the pairs of stores in the same failure domain.
func (s *sim) pairsByLevel(stores []proto.StoreID) []int {
	pairs := make([]int, len(s.local[0]))
	for i, a := range stores {
		for _, b := range stores[:i] {
			for level := range pairs {
				if slices.Equal(s.local[a-1][:level+1], s.local[b-1][:level+1]) {
					pairs[level]++
				}
			}
		}
	}
	return pairs
}

// newZonedSim returns a settled cluster with a store in each of the zones, which are single letters.
func newZonedSim(t rapid.TB, zones string, ranges int) *sim {
	s := newSim(1, 0, ranges)
	for _, zone := range zones {
		s.join([]string{string(zone)})
	}
	for _, r := range s.ranges {
		r.Desc.Start, r.Desc.End = keys.TenantSpan(proto.TenantID(r.ID()))
	}
	s.settle(t)
	return s
}

// Whatever zones were lost or added, no set of stores would share fewer zones, or as many zones and fewer racks.
func TestRangesEndUpSpreadAsWellAsPossible(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newSim(rapid.Uint64().Draw(t, "seed"), 0, rapid.IntRange(1, 6).Draw(t, "ranges"))
		join := func() {
			s.join([]string{fmt.Sprint(rapid.IntRange(0, 3).Draw(t, "zone")), fmt.Sprint(rapid.IntRange(0, 2).Draw(t, "rack")), "host"})
		}
		for range 5 {
			join()
		}
		policy := Policy{Replicas: rapid.SampledFrom([]int{3, 5}).Draw(t, "replicas"),
			Leaders: rapid.SampledFrom([]Labels{nil, {"zone": s.local[0][0]}}).Draw(t, "leaders")}
		var policies []*Policy
		for _, r := range s.ranges {
			r.Desc.Start, r.Desc.End = keys.TenantSpan(proto.TenantID(r.ID()))
			policies = append(policies, &Policy{Tenant: proto.TenantID(r.ID()), Replicas: policy.Replicas, Leaders: policy.Leaders})
		}
		s.amend = func(c *Cluster) {
			c.Policies = policies
			for i := range c.Stores {
				c.Stores[i].Labels = Labels{"zone": s.local[i][0]}
			}
		}
		for range rapid.IntRange(1, 4).Draw(t, "events") {
			s.settle(t)
			if rapid.Bool().Draw(t, "join") {
				join()
				continue
			}
			zone := fmt.Sprint(rapid.IntRange(0, 3).Draw(t, "lost"))
			for i := range s.stores {
				s.stores[i].alive = s.local[i][0] != zone
			}
			s.settle(t)
			for i := range s.stores {
				s.stores[i].alive = true
			}
		}
		s.settle(t)
		for _, r := range s.ranges {
			have := s.pairsByLevel(r.storesExcept(0))
			for set := range uint(1) << len(s.stores) {
				var other []proto.StoreID
				leads := false
				for i := range s.stores {
					if set&(1<<i) != 0 {
						other, leads = append(other, proto.StoreID(i+1)), leads || policy.Leaders.Match(Labels{"zone": s.local[i][0]})
					}
				}
				if bits.OnesCount(set) == policy.Replicas && leads && slices.Compare(s.pairsByLevel(other), have) < 0 {
					t.Fatalf("range %d would be better on %v of %v:\n%s", r.ID(), other, s.local, s.show(false))
				}
			}
		}
	})
}

// A zone that returns gets one replica of each range, and no replica is copied twice.
func TestReturningZoneGetsOneMoveForEachRange(t *testing.T) {
	s := newZonedSim(t, "abcabc", 26)
	s.stores[2].alive, s.stores[5].alive = false, false
	s.settle(t)
	s.stores[2].alive, s.stores[5].alive, s.trace = true, true, nil
	s.settle(t)
	if moves := strings.Count(strings.Join(s.trace, "\n"), "spread-replica: begun"); moves != len(s.ranges) {
		t.Errorf("%d moves for %d ranges", moves, len(s.ranges))
	}
	for _, r := range s.ranges {
		if s.pairsByLevel(r.storesExcept(0))[0] != 0 {
			t.Errorf("range %d is on the stores %v", r.ID(), r.storesExcept(0))
		}
	}
}

// Disks that take a repair also take the move that undoes it. A store with more room comes first.
func TestZoneReturnsToDisksThatAreFourFifthsFull(t *testing.T) {
	s := newZonedSim(t, "abcabc", 6)
	for _, roomy := range []bool{false, true} {
		for i := range s.stores {
			s.space[i] = 15
		}
		if roomy {
			delete(s.space, 5)
		}
		s.stores[2].alive, s.stores[5].alive = false, false
		s.settle(t)
		s.stores[2].alive, s.stores[5].alive = true, true
		s.settle(t)
		for _, r := range s.ranges {
			if s.pairsByLevel(r.storesExcept(0))[0] != 0 || roomy && r.replicaOn(6) == nil {
				t.Errorf("roomy %t: range %d is on the stores %v", roomy, r.ID(), r.storesExcept(0))
			}
		}
	}
}

func TestRespreadWaitsForSpaceAndForAnAdministratorsMove(t *testing.T) {
	s := newZonedSim(t, "aab", 1)
	r := &s.ranges[0].Range
	s.join([]string{"c"})
	s.space[3] = 9
	if s.settle(t); r.replicaOn(4) != nil || !strings.Contains(s.planner.Note(r.ID()), "low on space") {
		t.Fatalf("with a disk that is nearly full: %s", s.show(false))
	}
	delete(s.space, 3)
	s.settle(t)
	free := proto.StoreID(1)
	if r.replicaOn(free) != nil {
		free++
	}
	if err := s.planner.Move(r, 4, free); err != nil {
		t.Fatal(err)
	}
	if s.settle(t); r.replicaOn(4) != nil {
		t.Fatal("the move was undone at once")
	}
	for range holdTicks {
		s.planner.Skip()
	}
	if s.settle(t); r.replicaOn(4) == nil {
		t.Errorf("the move has lasted: %s", s.show(false))
	}
}

func TestSystemRangeFollowsItsPolicyAndNeverSplits(t *testing.T) {
	s := newZonedSim(t, "abcde", 2)
	s.ranges[0].Desc.Start, s.ranges[0].Desc.End, s.ranges[1].Desc.Start = nil, keys.TenantPrefix(1), keys.TenantPrefix(1)
	policies := []*Policy{{Tenant: proto.SystemTenant, Replicas: 5, Leaders: Labels{"zone": "e"}}}
	s.amend = func(c *Cluster) { c.Policies, c.Stores[4].Labels = policies, Labels{"zone": "e"} }
	s.settle(t)
	if system, other := s.ranges[0], s.ranges[1]; len(system.Desc.Replicas) != 5 || system.Leader != 5 || len(other.Desc.Replicas) != 3 {
		t.Error(s.show(false))
	}
}
