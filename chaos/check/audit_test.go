package check_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
)

// TestAuditOfCorrectStores: the final state agrees with the history. Audit resolves every unknown outcome such that
// all checkers still pass, and porcupine can then decide histories with any number of them.
func TestAuditOfCorrectStores(t *testing.T) {
	resolved := 0
	for seed := range uint64(worlds) {
		w := live(t, seed, 3, everything()...)
		d := w.dump
		v, ops := check.Audit(w.ops, &d)
		if v.Outcome != check.Pass {
			t.Fatalf("seed %d: %v", seed, v.Err())
		}
		for i := range ops {
			if o := &ops[i]; o.Type == history.Info && o.Writes() {
				t.Fatalf("seed %d: not resolved: %v", seed, o)
			}
			if w.ops[i].Type == history.Info && ops[i].Type == history.OK {
				resolved++
			}
		}
		for _, c := range []check.Checker{check.NewRegisters(check.RegisterOptions{}), check.NewStreams(), check.NewSets(),
			check.NewCounter(), check.NewBank(), check.NewCausalReverse(), check.NewMonotonic(),
			check.NewTimestamps(check.TimestampOptions{})} {
			if v := c.Check(ops); v.Outcome != check.Pass && v.Ops > 0 {
				t.Fatalf("seed %d, resolved: %v", seed, v.Err())
			}
		}
	}
	if resolved < worlds {
		t.Fatalf("%d unknown outcomes were resolved", resolved)
	}
}

// TestAuditRefuses: each difference between the final state and the acknowledged writes is found, and has its name.
func TestAuditRefuses(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: make long runs it")
	}
	key := func(d *check.Dump, r *rand.Rand, least int) *check.DumpKey {
		i := r.IntN(len(d.Keys))
		if k := &d.Keys[i]; len(k.Versions) >= least {
			return k
		}
		return nil
	}
	for name, c := range map[string]struct {
		kinds []string
		infos int
		want  string
		spoil func(d *check.Dump, r *rand.Rand) bool
	}{
		"a version is gone": {everything(), 0, "lost-write", func(d *check.Dump, r *rand.Rand) bool {
			k := key(d, r, 1)
			i := r.IntN(len(k.Versions))
			k.Versions = slices.Delete(k.Versions, i, i+1)
			return true
		}},
		"a value is another": {[]string{"register", "set", "counter"}, 0, "wrong-value",
			func(d *check.Dump, r *rand.Rand) bool {
				key(d, r, 1).Versions[0].Value = "another"
				return true
			}},
		"a version is another": {[]string{"register", "set"}, 0, "moved-write", func(d *check.Dump, r *rand.Rand) bool {
			key(d, r, 1).Versions[0].Version = 1
			return true
		}},
		"a write is there twice": {[]string{"register", "set"}, 0, "double-apply", func(d *check.Dump, r *rand.Rand) bool {
			k := key(d, r, 1)
			k.Versions = append(k.Versions, check.DumpVersion{Version: never, Value: k.Versions[0].Value})
			return true
		}},
		"a version of nobody is there": {everything(), 4, "phantom-version", func(d *check.Dump, r *rand.Rand) bool {
			k := key(d, r, 1)
			k.Versions = append(k.Versions, check.DumpVersion{Version: never, Value: "nobody's"})
			return true
		}},
		"half of a transaction of unknown outcome is there": {[]string{"bank"}, 3, "torn-transaction", nil},
		"a record is gone": {[]string{"streams"}, 0, "lost-write", func(d *check.Dump, r *rand.Rand) bool {
			s := &d.Streams[0]
			s.Versions = s.Versions[:len(s.Versions)-1]
			return true
		}},
		"two records are swapped": {[]string{"streams"}, 0, "wrong-number", func(d *check.Dump, r *rand.Rand) bool {
			s := d.Streams[0].Versions
			if len(s) > 1 {
				s[0], s[1] = s[1], s[0]
			}
			return len(s) > 1
		}},
		"a record is there twice": {[]string{"streams"}, 4, "double-apply", func(d *check.Dump, r *rand.Rand) bool {
			s := &d.Streams[0]
			s.Versions = append(s.Versions, s.Versions[0])
			return true
		}},
	} {
		t.Run(name, func(t *testing.T) {
			done := 0
			for seed := range uint64(spoiledWorlds) {
				w := live(t, seed, c.infos, c.kinds...)
				d, r := w.dump, rand.New(rand.NewPCG(seed, 9))
				if c.spoil == nil {
					if !tear(w, &d) {
						continue
					}
				} else if !c.spoil(&d, r) {
					continue
				}
				done++
				v, _ := check.Audit(w.ops, &d)
				if !slices.ContainsFunc(v.Anomalies, func(a check.Anomaly) bool { return a.Name == c.want }) {
					t.Fatalf("seed %d: want %s, got %s: %s", seed, c.want, v.Outcome, v.Reason)
				}
			}
			if done < spoiledWorlds/4 {
				t.Fatalf("only %d states could be spoiled", done)
			}
		})
	}
}

// tear removes one side of a transfer of unknown outcome from the final state.
func tear(w world, d *check.Dump) bool {
	acked := map[uint64]bool{}
	for i := range w.ops {
		if w.ops[i].Type == history.OK && w.ops[i].Writes() {
			acked[w.ops[i].Version] = true
		}
	}
	for i := range d.Keys {
		k := &d.Keys[i]
		if last := k.Versions[len(k.Versions)-1]; !acked[last.Version] {
			k.Versions = k.Versions[:len(k.Versions)-1]
			return true
		}
	}
	return false
}

// TestRefusedWriteIsAudited: a refused write that is in the store is an anomaly.
func TestRefusedWriteIsAudited(t *testing.T) {
	ops := []history.Op{{Client: 1, Kind: history.Write, Key: "a", Arg: "v", Return: 1, Type: history.Fail}}
	v, _ := check.Audit(ops, &check.Dump{Keys: []check.DumpKey{{Key: "a",
		Versions: []check.DumpVersion{{Version: 5, Value: "v"}}}}})
	if len(v.Anomalies) != 1 || v.Anomalies[0].Name != "refused-write" {
		t.Fatalf("%+v", v)
	}
}

// Two transfers of unknown outcome take the same amount from one account, and only the first has taken effect. If the
// dump listed the newest versions first, as judge.ReadDump does, the audit called the second one torn.
func TestAuditTellsSimilarTransfersApart(t *testing.T) {
	ops := []history.Op{{Kind: history.Txn, Type: history.OK, Version: 1, Return: 1}}
	for _, k := range []string{"a", "b", "c"} {
		ops[0].Txn = append(ops[0].Txn, history.Mop{Part: history.PartWrite, Key: k, Value: "9"})
	}
	for _, to := range []string{"b", "c"} {
		ops = append(ops, history.Op{Kind: history.Txn, Type: history.Info, At: 2, Invoke: 2, Return: 3, Txn: []history.Mop{
			{Part: history.PartIncr, Key: "a", Value: "-1", Result: "8", Version: 1},
			{Part: history.PartIncr, Key: to, Value: "1", Result: "10", Version: 1},
		}})
	}
	opened := check.DumpVersion{Version: 1, Value: "9"}
	v, resolved := check.Audit(ops, &check.Dump{Keys: []check.DumpKey{
		{Key: "a", Versions: []check.DumpVersion{{Version: 3, Value: "8"}, opened}},
		{Key: "b", Versions: []check.DumpVersion{{Version: 3, Value: "10"}, opened}},
		{Key: "c", Versions: []check.DumpVersion{opened}},
	}})
	stamps := check.NewTimestamps(check.TimestampOptions{}).Check(resolved)
	if v.Outcome != check.Pass || stamps.Outcome != check.Pass || resolved[2].Type != history.Fail {
		t.Errorf("audit: %s; timestamps: %s; the second transfer: %s", v.Reason, stamps.Reason, resolved[2].Type)
	}
}
