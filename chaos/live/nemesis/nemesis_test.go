package nemesis_test

import (
	"strings"
	"testing"

	"github.com/vipkv/vipkv/chaos/live/nemesis"
)

func TestVocabulary(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range nemesis.Faults() {
		for _, name := range append([]string{f.Name}, f.Aliases...) {
			if seen[name] || name == "" || strings.ToLower(name) != name || strings.ContainsAny(name, " _") {
				t.Errorf("name %q", name)
			}
			seen[name] = true
			if got, ok := nemesis.Find(name); !ok || got.Name != f.Name {
				t.Errorf("%q is %q", name, got.Name)
			}
		}
		if strings.Count(f.Text, ".") != 1 || !strings.HasSuffix(f.Text, ".") {
			t.Errorf("%s: %q is not one sentence", f.Name, f.Text)
		}
		if f.Needs == "" || len(f.Targets) == 0 {
			t.Errorf("%s needs %q and is aimed at %v", f.Name, f.Needs, f.Targets)
		}
		if f.LosesData && !f.RisksQuorum {
			t.Errorf("%s loses data of nodes that are not away", f.Name)
		}
	}
	if _, ok := nemesis.Find("earthquake"); ok {
		t.Error("found a fault that does not exist")
	}
}

func TestParseTarget(t *testing.T) {
	for good, want := range map[string]nemesis.Target{
		"one": {Kind: nemesis.One}, "minority": {Kind: nemesis.Minority}, "leader": {Kind: nemesis.Leader},
		"leader:a:b": {Kind: nemesis.Leader, Key: "a:b"}, "placement": {Kind: nemesis.Placement},
		"all": {Kind: nemesis.All}, "node:12": {Kind: nemesis.Numbered, Node: 12},
		"range": {Kind: nemesis.Range}, "clients": {Kind: nemesis.Harness},
	} {
		if got, err := nemesis.ParseTarget(good); err != nil || got != want {
			t.Errorf("%q: %v %v", good, got, err)
		}
	}
	for _, bad := range []string{"", "two", "leader:", "node", "node:0", "node:x", "one:1"} {
		if got, err := nemesis.ParseTarget(bad); err == nil {
			t.Errorf("%q is taken as %v", bad, got)
		}
	}
}
