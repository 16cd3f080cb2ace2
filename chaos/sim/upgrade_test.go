package sim

import "testing"

func TestUpgradeFinishesAmidFaults(t *testing.T) {
	o := focused(t, 1, "register crash")
	o.Duration, o.Upper.FinishAfterNS = 6*sec, 2*sec
	r := runOptions(t, o, nil)
	if r.Err != nil || r.Counts[happened]["upgrades"] != 1 {
		t.Errorf("%s: %v\n%v", r.Checker, r.Err, r.Counts[happened])
	}
}
