package sim

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/check"
)

func TestLongTransactionsGetTheirTurn(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates several runs")
	}
	for _, focus := range []string{"turns fast", "turns fast crash crash-all", "turns crash transfer split merges client-cut"} {
		long := map[string]int{} // by the run that has committed
		for seed := uint64(1); seed <= 3; seed++ {
			r := runOptions(t, focused(t, seed, focus), nil)
			if judged := r.Counts[verdicts]; r.Err != nil || len(judged) != 1 || judged[string(check.Pass)] < 3 {
				t.Fatalf("%s, seed %d: %s: %v; verdicts %v", focus, seed, r.Checker, r.Err, judged)
			}
			for row, n := range r.Counts[happened] {
				if run, ok := strings.CutPrefix(row, "long transactions that commit in run "); ok {
					long[run] += n
				}
			}
		}
		if t.Logf("%s: %v", focus, long); long["3"] == 0 {
			t.Errorf("%s: no transaction has committed in its first turn", focus)
		}
	}
}

func TestLongTransactionsStarveWithoutTurns(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates a run")
	}
	o := focused(t, 1, "turns fast")
	o.Upper.FinishAfterNS = o.Duration // the gate stays closed
	if r := runOptions(t, o, nil); r.Err == nil || !strings.Contains(r.Err.Error(), "needs run") {
		t.Errorf("the script has not noticed: %v", r.Err)
	}
}
