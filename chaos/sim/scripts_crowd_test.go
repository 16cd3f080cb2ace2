package sim

import "testing"

func TestStoresCrashInsideALargeChangeOfMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates several runs")
	}
	crashes, rounds := 0, 0
	for seed := uint64(1); seed <= 3; seed++ {
		r := runOptions(t, focused(t, seed, "crowd fast"), nil)
		if r.Err != nil {
			t.Fatalf("seed %d: %s: %v", seed, r.Checker, r.Err)
		}
		crashes += r.Counts[happened]["crashes inside a change of members"]
		rounds += r.Counts[happened]["completed rounds of scripts"]
	}
	if crashes < 3 || rounds < 10 {
		t.Errorf("%d crashes in %d rounds", crashes, rounds)
	}
}
