package sim

import (
	"testing"

	"github.com/vipkv/vipkv/chaos/history"
)

func TestNoHoldDeadlocksAndNoTenantStarves(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: simulates several runs")
	}
	for _, faults := range []string{"", "crash transfer split merges feeds"} {
		for seed := uint64(1); seed <= 3; seed++ {
			o := focused(t, seed, "canary bank messenger fast "+faults)
			o.Upper.Flooded, o.Duration = true, 8*sec
			o.PromptHandoffs = faults == "" // a delayed handoff is a fault too: it stops a splitting range for up to 2 s
			r := runOptions(t, o, nil)
			holds := r.Counts[happened]["steps that meet a hold"]
			if r.Err != nil || holds == 0 {
				t.Fatalf("seed %d with %q: %s: %v; %d steps met a hold", seed, faults, r.Checker, r.Err, holds)
			}
			served, longest := map[string]int{}, int64(0)
			for _, op := range r.History {
				if op.Workload != "canary" {
					continue
				}
				if longest = max(longest, op.Return-op.Invoke); op.Type == history.OK {
					served[op.Tenant]++
				}
			}
			t.Logf("seed %d with %q: %d steps met a hold; served %v within %d ms", seed, faults, holds, served, longest/ms)
			if faults == "" && (min(served["a"], served["b"]) < 20 || longest > 1500*ms) {
				t.Error("a tenant has starved")
			}
		}
	}
}
