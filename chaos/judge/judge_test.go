package judge_test

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/chaos/workload/workloadtest"
)

// live runs all workloads together, and reads the final state.
func live(t *testing.T, f workloadtest.Faults, seed uint64) (ops []history.Op, dump *check.Dump) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := workloadtest.New(f, seed)
		stores := map[string]workload.Store{"": c.Tenant("")}
		var works []workload.Workload
		for _, name := range workload.Names() {
			w, err := workload.New(name, workload.Options{Prefix: "p/", KeyOps: 60})
			if err != nil {
				t.Fatal(err)
			}
			works = append(works, w)
			for _, tenant := range workload.Tenants(w) {
				stores[tenant] = c.Tenant(tenant)
			}
		}
		l, err := load.Start(t.Context(), load.Config{
			Stores: stores, Workloads: works, Seed: seed, Pace: 20 * time.Millisecond,
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * time.Second)
		l.Stop()
		c.Settle()
		if err := l.Final(t.Context()); err != nil {
			t.Fatal(err)
		}
		ops = l.Ops()
		if dump, err = judge.ReadDump(t.Context(), stores, ops, "p/"); err != nil {
			t.Fatal(err)
		}
	})
	return ops, dump
}

// TestAllWorkloadsPass: a history of all workloads passes all checkers after it was written and read back, with the
// final state and without.
func TestAllWorkloadsPass(t *testing.T) {
	for seed := range uint64(3) {
		ops, dump := live(t, workloadtest.Faults{LostAnswer: 0.02, Late: 0.02, Refused: 0.02}, seed)
		var file bytes.Buffer
		if err := history.WriteAll(&file, ops); err != nil {
			t.Fatal(err)
		}
		ops, err := history.ReadAll(&file)
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range []judge.Options{{}, {Dump: dump}} {
			verdicts := judge.All(ops, nil, o)
			if err := judge.Err(verdicts); err != nil {
				t.Errorf("seed %d: %v", seed, err)
			}
			for _, want := range []string{"guard", "timestamps", "tenants", "registers", "streams", "sets", "counter", "bank",
				"long-fork", "causal-reverse", "monotonic", "messenger", "presence", "conversations"} {
				if !slices.ContainsFunc(verdicts, func(v check.Verdict) bool { return v.Checker == want }) {
					t.Errorf("seed %d: %s was not asked", seed, want)
				}
			}
		}
	}
}

// TestWrongStoresFail: the errors of a faulty store are found in the history of all workloads together.
func TestWrongStoresFail(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: make long runs it")
	}
	for name, f := range map[string]workloadtest.Faults{
		"lost": {AckedButLost: 0.01}, "denied": {AppliedButFailed: 0.02}, "twice": {Twice: 0.02}, "stale": {Stale: 0.02}, "torn": {Torn: 0.05},
		"unchecked": {Unchecked: 0.05}, "foreign": {Foreign: 0.02}, "swapped": {Swapped: 0.05},
	} {
		t.Run(name, func(t *testing.T) {
			ops, dump := live(t, f, 1)
			for _, o := range []judge.Options{{}, {Dump: dump}} {
				verdicts := judge.All(ops, nil, o)
				if judge.Passed(verdicts) {
					t.Fatal("all passed")
				}
				for _, v := range verdicts {
					if v.Outcome == check.Fail {
						t.Logf("%s of %s: %s", v.Checker, v.Workload, v.Reason)
					}
				}
			}
		})
	}
}

// TestAuditAloneSeesLostWrites: the final state shows lost writes that no later read reveals.
func TestAuditAloneSeesLostWrites(t *testing.T) {
	ops, dump := live(t, workloadtest.Faults{AckedButLost: 0.01}, 2)
	v, _ := check.Audit(ops, dump)
	if !slices.ContainsFunc(v.Anomalies, func(a check.Anomaly) bool { return a.Name == "lost-write" }) {
		t.Fatalf("%s: %s", v.Outcome, v.Reason)
	}
}

func TestVoid(t *testing.T) {
	if v := judge.All(nil, nil, judge.Options{}); judge.Passed(v) {
		t.Error("an empty history passes")
	}
	scan := []history.Op{{Client: 1, Kind: history.Scan, Key: "a", Return: 1, Type: history.OK}}
	if v := judge.All(scan, nil, judge.Options{}); judge.Passed(v) {
		t.Error("a history that no checker knows passes")
	}
	read := []history.Op{{Client: 1, Kind: history.Write, Key: "a", Arg: "v", Return: 1, Type: history.OK}}
	faults := []history.Fault{{Name: "kill", Target: "node 1", Start: 0, End: 1}}
	if v := judge.All(read, faults, judge.Options{}); judge.Passed(v) {
		t.Error("a history with a fault that did not bite passes")
	}
	faults[0].Effective = true
	if v := judge.All(read, faults, judge.Options{}); !judge.Passed(v) {
		t.Errorf("%+v", v)
	}
}

// TestRegistersBesideLists: the registers of a workload are checked even if the workload also has lists.
func TestRegistersBesideLists(t *testing.T) {
	ops := []history.Op{
		{Kind: history.Txn, Txn: []history.Mop{{Part: history.PartAppend, Key: "l", Value: "1"}}},
		{Kind: history.Txn, Txn: []history.Mop{{Part: history.PartRead, Key: "l", Result: "1", List: []string{"1"}}}},
		{Kind: history.Write, Key: "r", Arg: "written"},
		{Kind: history.Read, Key: "r", Result: "invented"},
	}
	for i := range ops {
		ops[i].Type, ops[i].Invoke, ops[i].Return = history.OK, int64(2*i), int64(2*i+1)
	}
	if judge.Passed(judge.All(ops, nil, judge.Options{})) {
		t.Error("a read of a value that was never written passes")
	}
}
