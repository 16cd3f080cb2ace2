package sim

import "testing"

func TestPoliciesChangeAmidFaults(t *testing.T) {
	total := map[string]int{}
	for seed := uint64(1); total["changes of policies"] == 0 || total["decommissions"] == 0 || total["confirmed placements"] == 0; seed++ {
		if seed > 20 {
			t.Fatalf("too little has happened: %v", total)
		}
		o := focused(t, seed, "register crash place decommission fast")
		o.Stores, o.Duration, o.Think = 5, 8*sec, 100*ms
		r := runOptions(t, o, nil)
		if r.Err != nil {
			t.Fatalf("seed %d: %s: %v", seed, r.Checker, r.Err)
		}
		for event, n := range r.Counts[happened] {
			total[event] += int(n)
		}
	}
}
