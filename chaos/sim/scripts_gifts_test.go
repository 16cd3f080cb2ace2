package sim

import "testing"

func TestSendsInTransactionsMeetBansRemovalsAndCrashes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates several runs")
	}
	crashes, sends := 0, 0
	for i, focus := range []string{"gifts fast", "gifts fast command-again prewrite-again", "gifts transfer split merges client-cut"} {
		r := runOptions(t, focused(t, uint64(i+1), focus), nil)
		if r.Err != nil {
			t.Fatalf("%s: %s: %v", focus, r.Checker, r.Err)
		}
		crashes += r.Counts[happened]["crashes inside a transaction with conversations"]
		sends += r.Counts[happened]["sends in transactions"]
	}
	if t.Logf("%d crashes among %d sends", crashes, sends); crashes < 3 || sends < 30 {
		t.Error("too few")
	}
}
