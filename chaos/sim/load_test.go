package sim

import "testing"

func TestRangesSplitAndMoveByLoadAmidFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates runs until each kind of change has happened")
	}
	var splits, transfers, moves int
	for seed := uint64(1); splits == 0 || transfers == 0 || moves == 0; seed++ {
		if seed > 10 {
			t.Fatalf("%d splits, %d transfers and %d moves by load", splits, transfers, moves)
		}
		o := focused(t, seed, "register messenger bank crash unsplit fast load")
		o.Stores, o.FaultGap = 5, 4*sec
		r := runOptions(t, o, nil)
		if r.Err != nil {
			t.Fatalf("seed %d: %s: %v", seed, r.Checker, r.Err)
		}
		n := r.Counts[happened]
		splits, transfers, moves = splits+n["splits by load"], transfers+n["transfers by load"], moves+n["moves by load"]
	}
}
