//go:build linux

package machine_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/machine"
	"github.com/vipkv/vipkv/chaos/mutants"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/report"
)

// A build that acknowledges writes before its log is synced survives kills, because the kernel keeps the written
// data. After a power loss acknowledged writes are missing, and the checkers must report that.
func TestPowerLossFindsWhatWasNotSynced(t *testing.T) {
	if *set.rounds == 0 {
		t.Skip("needs -rounds=1 or more, and a minute: make chaos-short")
	}
	overlay, err := mutants.Write("../..", filepath.Join(t.TempDir(), "mutants"))
	must(t, err)
	c := newCluster(t, proc.Options{
		Env: func(int) []string { return []string{"VIPKV_MUTANT=skip-log-sync"} },
	}, "-tags", "chaos", "-overlay", overlay)
	f, err := machine.FaultNamed("power-loss-all")
	must(t, err)
	r, err := c.Run(t.Context(), machine.Scenario{
		Fault: f, Seed: *set.seed, WarmUp: 3 * time.Second, Hold: time.Second, CoolDown: time.Second,
		Workloads: []string{"register", "set", "streams"}, Name: "mutant", Canary: tenant,
	})
	must(t, err)
	if f := r.Faults[0]; !f.Effective {
		t.Fatalf("the fault had no effect: %s", f.Evidence)
	}
	outcome, reasons := r.Conclude()
	if t.Logf("%s: %q", outcome, reasons); outcome != report.Fail || len(r.Problems) > 0 {
		t.Error("no checker noticed")
	}
}
