package check_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
)

// TestUndecidedIsNoPass: a search that runs out of time proves nothing.
func TestUndecidedIsNoPass(t *testing.T) {
	var ops []history.Op
	for i := range 40 { // all concurrent and of unknown outcome, and a read that none of them explains
		ops = append(ops, history.Op{Client: i, Kind: history.Write, Key: "r", Arg: fmt.Sprint(i), Invoke: 0, Return: 1,
			Type: history.Info})
	}
	ops = append(ops, history.Op{Client: 99, Kind: history.Read, Key: "r", Result: "none", Invoke: 5, Return: 6,
		Type: history.OK})
	v := check.NewRegisters(check.RegisterOptions{Limit: 50 * time.Millisecond}).Check(ops)
	if v.Outcome != check.Undecided {
		t.Errorf("%s: %s", v.Outcome, v.Reason)
	}
}

// TestNoFinalReadIsVoid: without a read after the last acknowledged write, a lost write would not be noticed.
func TestNoFinalReadIsVoid(t *testing.T) {
	for kind, c := range map[string]check.Checker{
		"streams": check.NewStreams(), "set": check.NewSets(), "counter": check.NewCounter(),
	} {
		ops := live(t, 1, 0, kind).ops
		last := slices.MaxFunc(ops, func(a, b history.Op) int {
			if a.Writes() != b.Writes() {
				return map[bool]int{true: 1, false: -1}[a.Writes()]
			}
			return int(a.Return - b.Return)
		})
		ops = slices.DeleteFunc(ops, func(o history.Op) bool { return !o.Writes() && o.Return >= last.Invoke })
		if v := c.Check(ops); v.Outcome != check.Void {
			t.Errorf("%s: %s: %s", kind, v.Outcome, v.Reason)
		}
	}
}

// inTurn lets the operations run one after another, each with a client of its own. The default outcome is OK.
func inTurn(ops ...history.Op) []history.Op {
	for i := range ops {
		o := &ops[i]
		o.Client, o.Invoke, o.Return = i+1, int64(i)*10, int64(i)*10+9
		o.Type = cmp.Or(o.Type, history.OK)
	}
	return ops
}

func wantAnomaly(t *testing.T, c check.Checker, ops []history.Op, name string) {
	t.Helper()
	v := c.Check(ops)
	if !slices.ContainsFunc(v.Anomalies, func(a check.Anomaly) bool { return a.Name == name }) {
		t.Errorf("want %s, got %s: %s", name, v.Outcome, v.Reason)
	}
}

// TestRepeatedBankSetup: a setup that is repeated deposits the initial balances only once.
func TestRepeatedBankSetup(t *testing.T) {
	txn := func(part history.Part, a, b history.Mop) history.Op {
		a.Part, a.Key, b.Part, b.Key = part, "a", part, "b"
		return history.Op{Kind: history.Txn, Txn: []history.Mop{a, b}}
	}
	type m = history.Mop
	setup := txn(history.PartWrite, m{Value: "10"}, m{Value: "10"})
	for _, first := range []history.Type{history.OK, history.Info, history.Fail} {
		ops := inTurn(setup, setup,
			txn(history.PartIncr, m{Value: "-1", Result: "9"}, m{Value: "1", Result: "11"}),
			txn(history.PartRead, m{Result: "9"}, m{Result: "11"}))
		ops[0].Type = first
		if v := check.NewBank().Check(ops); v.Outcome != check.Pass {
			t.Errorf("first attempt %s: %v", first, v.Err())
		}
		ops[3].Txn[0].Result = "10"
		wantAnomaly(t, check.NewBank(), ops, "total-changed")
	}
}

// TestStaleReadInUnmatchedCAS: the read of a compare-and-set is judged even if the write did not match.
func TestStaleReadInUnmatchedCAS(t *testing.T) {
	wantAnomaly(t, check.NewTimestamps(check.TimestampOptions{}), inTurn(
		history.Op{Kind: history.Write, Key: "r", Arg: "a", Version: 1},
		history.Op{Kind: history.Write, Key: "r", Arg: "b", Version: 2},
		history.Op{Kind: history.CAS, Key: "r", Expect: "a", Base: 1, Arg: "c", Result: "false"},
	), "stale-read")
}

// TestUnknownAppendOvertakes: a record of unknown outcome follows the records acknowledged before it was sent.
func TestUnknownAppendOvertakes(t *testing.T) {
	wantAnomaly(t, check.NewStreams(), inTurn(
		history.Op{Kind: history.Append, Key: "s", Arg: "a", Result: "2"},
		history.Op{Kind: history.Append, Key: "s", Arg: "b", Type: history.Info},
		history.Op{Kind: history.Stream, Key: "s", List: []string{"b", "a"}},
	), "wrong-order")
}

// TestStaleHeadInForwardPull: the head of a full page includes all acknowledged records.
func TestStaleHeadInForwardPull(t *testing.T) {
	wantAnomaly(t, check.NewMessenger(), inTurn(
		history.Op{Kind: history.Append, Key: "s", Arg: "a", Result: "1"},
		history.Op{Kind: history.Append, Key: "s", Arg: "b", Result: "2"},
		history.Op{Kind: history.Pull, Key: "s", Limit: 1, List: []string{"1 a"}, Result: "1"},
	), "lost-record")
}

// TestUnknownTouchNeverExpires: a value expires even if the outcome of its write is unknown.
func TestUnknownTouchNeverExpires(t *testing.T) {
	wantAnomaly(t, check.NewPresence(), inTurn(
		history.Op{Kind: history.Touch, Key: "p", Arg: "on", TTLMs: 500, Type: history.Info},
		history.Op{Kind: history.Write, Key: "r", Arg: "much later", Version: 1 << 50},
		history.Op{Kind: history.Peek, Key: "p", Result: "on", Version: 1 << 30},
	), "there-too-long")
}
