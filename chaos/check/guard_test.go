package check_test

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
)

// steady has acknowledged writes to two keys, every 10 ms for 1 s. Key b is unavailable from 300 to 500 ms, and its
// first responses after that are errors.
func steady() []history.Op {
	var ops []history.Op
	for at := int64(0); at < 1000; at += 10 {
		for _, key := range []string{"a", "b"} {
			o := history.Op{Client: 1, Kind: history.Write, Key: key, Arg: "v", Invoke: at * 1e6, Return: (at + 2) * 1e6,
				Type: history.OK, Tenant: "acme"}
			if key == "b" && at >= 300 && at < 500 {
				o.Type = history.Fail
			}
			if key == "b" && at == 400 {
				o.Type = history.Info
			}
			ops = append(ops, o)
		}
	}
	return ops
}

// Gaps before the first and after the last acknowledgement count.
func TestMeasure(t *testing.T) {
	gaps := check.Gaps(steady(), check.ByKey)
	if got := check.LongestGap(gaps, 400e6, 900e6); got != 102e6 {
		t.Errorf("%v", got)
	}
	if g := gaps[0]; g.Group != "b" || g.From != 292e6 || g.Length() != 210e6 || g.Within(300e6, 400e6) != 100e6 {
		t.Errorf("%+v", g)
	}
	if g := gaps[1]; g.Length() != 10e6 || g.Within(900e6, 901e6) != 0 {
		t.Errorf("%+v", g)
	}
	for _, c := range []struct {
		ops      []history.Op
		from, to int64
	}{
		{[]history.Op{{Invoke: 10, Return: 40, Type: history.OK}}, 10, 40},
		{[]history.Op{{Invoke: 20, Return: 60, Type: history.Info}, {Invoke: 13, Return: 20, Type: history.Fail},
			{Invoke: 10, Return: 12, Type: history.OK}}, 12, 60},
		{[]history.Op{{Invoke: 0, Return: 5, Type: history.Fail}, {Invoke: 6, Return: 9, Type: history.OK},
			{Invoke: 10, Return: 12, Type: history.OK}}, 0, 9},
	} {
		all := check.Gaps(c.ops, func(*history.Op) string { return "all" })
		if want := (check.Gap{Group: "all", From: c.from, To: c.to}); all[0] != want {
			t.Errorf("%+v: %+v, not %+v", c.ops, all[0], want)
		}
	}
	if left := check.Gaps(steady(), func(*history.Op) string { return "" }); len(left) > 0 {
		t.Errorf("%d gaps of operations without a group", len(left))
	}
}

func TestGuard(t *testing.T) {
	fault := history.Fault{Name: "kill", Target: "node 1", Start: 305e6, End: 405e6, Evidence: "the process lived"}
	bitten := fault
	bitten.Effective = true
	for want, c := range map[string]struct {
		ops   int
		fault history.Fault
	}{
		"": {150, bitten},
		"180 operations were acknowledged; at least 999": {999, bitten},
		"had no effect: the process lived":               {0, fault},
	} {
		v := check.Guard(steady(), []history.Fault{c.fault}, c.ops)
		if want == "" && v.Outcome != check.Pass {
			t.Error(v.Err())
		}
		if want != "" && (v.Outcome != check.Void || !strings.Contains(v.Reason, want)) {
			t.Errorf("want %s, got %s: %s", want, v.Outcome, v.Reason)
		}
	}
	if v := check.Guard(nil, nil, 0); v.Outcome != check.Pass {
		t.Error("nothing was asked for:", v.Err())
	}
}
