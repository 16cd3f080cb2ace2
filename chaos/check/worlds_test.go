package check_test

import (
	"testing"

	"github.com/vipkv/vipkv/chaos/check"
)

// judged is a checker with the kinds of operations that it judges.
type judged struct {
	checker check.Checker
	kinds   []string
	infos   int // one write in infos has an unknown outcome
}

func judges() []judged {
	return []judged{
		{check.NewRegisters(check.RegisterOptions{}), []string{"register"}, 12},
		{check.NewStreams(), []string{"streams"}, 4},
		{check.NewSets(), []string{"set"}, 4},
		{check.NewCounter(), []string{"counter"}, 4},
		{check.NewBank(), []string{"bank"}, 4},
		{check.NewLongFork(), []string{"fork", "bank"}, 4},
		{check.NewCausalReverse(), []string{"fork", "set", "bank"}, 4},
		{check.NewMonotonic(), []string{"register", "counter", "streams", "bank", "fork"}, 4},
		{check.NewTenants(), []string{"canary"}, 4},
		{check.NewTimestamps(check.TimestampOptions{}), everything(), 4},
	}
}

// everything returns all kinds of operations that have timestamps.
func everything() []string {
	return []string{"register", "streams", "set", "counter", "bank", "fork", "skew"}
}

const worlds = 100

// TestCorrectStoresPass: no checker finds an anomaly in the history of a correct store, with versions and without.
func TestCorrectStoresPass(t *testing.T) {
	for _, j := range judges() {
		t.Run(j.checker.Check(nil).Checker, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(worlds) {
				infos := j.infos
				if seed%4 == 0 {
					infos = 0
				}
				ops := live(t, seed, infos, j.kinds...).ops
				if seed%3 == 0 && j.checker.Check(nil).Checker != "timestamps" { // like a store that returns no versions
					for i := range ops {
						ops[i].Version, ops[i].At, ops[i].Base = 0, 0, 0
						for k := range ops[i].Txn {
							ops[i].Txn[k].Version = 0
						}
					}
				}
				if v := j.checker.Check(ops); v.Outcome != check.Pass {
					t.Fatalf("seed %d: %v", seed, v.Err())
				}
			}
		})
	}
}
