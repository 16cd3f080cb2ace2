package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/proto/fault"
)

// When two stores lost only their links to each other, writes stopped: a leader that did not reach the oracle
// stayed the leader. No operation may take longer than noticing the cut and sending again, and none may have an
// unknown outcome.
func TestWritesGoOnWhileTwoStoresHaveLostEachOther(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: make long runs it")
	}
	const slowest = 2500 * ms
	relayed := 0
	for seed := uint64(1); seed <= 3; seed++ {
		o := DrawOptions(seed)
		o.Stores, o.Duration, o.Quirks, o.SlowDisks = 3, 40*sec, nil, false
		o.WrongClocks, o.Loss, o.Duplicate, o.Reorder, o.DelayedProposals = 0, 0, 0, 0, 0
		o.PromptHandoffs = true
		o.LatencyHi, o.ClockSpread, o.Core.QueueCountMax, o.Think = ms, 0, 1000, 100*ms
		o.Upper.Workloads, o.Upper.Clients, o.Upper.SplitBytes = []string{"register", "set"}, 3, 0
		o.Upper.MergeGapNS = 0 // the merger injects faults of its own
		o.Planned, o.Plan = true, nil
		for at := 5 * sec; at < 30*sec; at += 12 * sec {
			o.Plan = append(o.Plan, Entry{At: at, Class: "cut-pair", Seed: seed + uint64(at)})
		}
		r := runOptions(t, o, func(format string, args ...any) {
			if line := fmt.Sprintf(format, args...); strings.Contains(line, "PermissionDenied") {
				t.Errorf("seed %d: a relayed call was refused: %s", seed, line)
			}
		})
		if r.Err != nil {
			t.Errorf("seed %d: %v", seed, r.Err)
		}
		relayed += r.Counts[reached]["call-relayed"]
		longest, writes := int64(0), 0
		for _, op := range r.History {
			longest = max(longest, op.Return-op.Invoke)
			if op.Type == history.Info {
				t.Errorf("seed %d: %s of %s at %d ms: %s", seed, op.Kind, op.Key, op.Invoke/ms, op.Err)
			}
			if op.Type == history.OK && (op.Kind == history.Write || op.Kind == history.Add) {
				writes++
			}
		}
		t.Logf("seed %d: %v faults, %d writes, the slowest operation took %d ms", seed, r.Counts[injected], writes, longest/ms)
		if longest > slowest || writes < 100 {
			t.Errorf("seed %d: the slowest operation of %d writes took %d ms", seed, writes, longest/ms)
		}
	}
	if fault.Built && relayed == 0 {
		t.Error("no call was relayed")
	}
}
