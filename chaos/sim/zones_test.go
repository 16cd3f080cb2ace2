package sim

import "testing"

// Each run ends only when every range is spread as well as the stores allow (zones.whyNotSpread).
func TestZonesAreLostAndAdded(t *testing.T) {
	for name, c := range map[string]struct {
		focus         string
		stores, zones int
	}{
		"one of three returns": {"lose-zone", 6, 3},
		"a third is added":     {"add-zone", 4, 2},
		"with policies":        {"lose-zone add-zone place", 5, 2},
	} {
		t.Run(name, func(t *testing.T) {
			for seed, moves := uint64(1), 0; moves == 0; seed++ {
				if seed > 5 {
					t.Fatal("no replica had to move to another zone")
				}
				o := focused(t, seed, "register fast "+c.focus)
				o.Stores, o.Zones, o.Duration, o.Think = c.stores, c.zones, 13*sec, 200*ms
				r := runOptions(t, o, nil)
				if r.Err != nil {
					t.Fatalf("seed %d: %s: %v", seed, r.Checker, r.Err)
				}
				moves = int(r.Counts[happened]["moves to another zone"])
				t.Logf("seed %d: %v, %d moves to another zone", seed, r.Counts[injected], moves)
			}
		})
	}
}
