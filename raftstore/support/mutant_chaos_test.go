//go:build chaos

package support

import (
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

// The simulation of two stores finds each of these mutants in 20 of 20 campaigns.
func TestMutants(t *testing.T) {
	t.Cleanup(func() { _ = fault.Enable("") }) // never fails
	for _, mutant := range []string{
		"lease-too-long", "lease-without-margin", "lease-from-answer", "answer-after-giving-up",
		"answer-of-old-boot", "late-heartbeat", "heartbeat-of-old-boot", "vote-soon-after-start",
	} {
		if err := fault.Enable(mutant); err != nil {
			t.Fatal(err)
		}
		var most uint64
		for campaign := range uint64(20) {
			n := uint64(1)
			for ; simulate(campaign*seedsPerCampaign+n) == nil; n++ {
				if n == seedsPerCampaign {
					t.Fatalf("%s has survived campaign %d", mutant, campaign)
				}
			}
			most = max(most, n)
		}
		t.Logf("%s: killed in 20 of 20 campaigns, after at most %d seeds", mutant, most)
	}
}
