package schedule

import "testing"

func TestStoreThatReturnsEndsTheRepairAndKeepsItsReplicas(t *testing.T) {
	s := newSim(1, 4, 40)
	run := func(rounds int) {
		for range rounds {
			if err := s.round(); err != nil {
				t.Fatal(err)
			}
		}
	}
	run(400)
	own := map[*simRange]uint64{}
	for _, r := range s.ranges {
		if rep := r.replicaOn(4); rep != nil {
			own[r] = rep.ReplicaId
		}
	}
	s.stores[3] = simStore{silent: s.lostFor}
	run(1)
	copies := 0
	for r := range own {
		if len(r.Desc.Replicas) > 3 {
			copies, r.snap[r.Desc.NextReplicaId-1] = copies+1, 20
		}
	}
	s.stores[3] = simStore{alive: true}
	run(60)
	kept := 0
	for r, id := range own {
		if r.replica(id) != nil && len(r.Desc.Replicas) == 3 {
			kept++
		}
	}
	if copies == 0 || kept < len(own) {
		t.Errorf("with %d copies begun, the store keeps %d of %d replicas without a surplus one", copies, kept, len(own))
	}
}
