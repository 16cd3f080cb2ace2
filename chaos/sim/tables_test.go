package sim

import "testing"

func TestStagedTablesSurviveFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates several runs")
	}
	ingested, logged := 0, 0
	for seed := uint64(1); seed <= 8; seed++ {
		r := runOptions(t, focused(t, seed, "tables canary crash transfer split move merges"), nil)
		if r.Err != nil {
			t.Fatalf("seed %d: %s: %v", seed, r.Checker, r.Err)
		}
		ingested, logged = ingested+int(r.Counts[happened]["tables ingested"]), logged+int(r.Counts[happened]["tables logged"])
	}
	if t.Logf("%d ingests, and %d tables through the log", ingested, logged); ingested < 100 || logged == 0 {
		t.Error("the runs prove too little")
	}
}
