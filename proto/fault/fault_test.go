package fault_test

import (
	"testing"

	"github.com/vipkv/vipkv/proto/fault"
)

func TestLists(t *testing.T) {
	seen := map[string]bool{}
	add := func(name, says string) {
		if name == "" || says == "" || seen[name] {
			t.Errorf("%q is not well-formed or there twice", name)
		}
		seen[name] = true
	}
	for _, p := range fault.Probes() {
		add(string(p.Name), p.Description)
	}
	for _, q := range fault.Quirks() {
		add(string(q.Name), q.Description)
		if q.Probability <= 0 || q.Probability > 1 {
			t.Errorf("%s fires with chance %v", q.Name, q.Probability)
		}
	}
}
