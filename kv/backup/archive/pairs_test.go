package archive

import (
	"flag"
	"os"
	"strings"
	"testing"
)

// In the sample, the tenant a switches from east to west, and b stays. Only the manifests after the switch have format 6.
func TestSampleOfFormat6(t *testing.T) {
	const sample = "testdata/format-6"
	write := func(f *fixture) *fixture {
		f.cluster = "east"
		f.run(1, map[string]int64{"a": 0, "b": 0})
		f.run(2, map[string]int64{"a": 1, "b": 1})
		f.omitted = []Omission{{Domain: f.keys["a"].DomainId, Name: "a", Elsewhere: true}}
		f.run(3, map[string]int64{"b": 2})
		f.cluster, f.omitted, f.adjust = "west", nil, func(p *Part) { p.Switched = true }
		f.run(4, map[string]int64{"a": 0})
		return f
	}
	if flag.Lookup("sample").Value.String() == "true" {
		must(t, os.MkdirAll(sample, 0o700))
		write(openFixture(t, sample))
	}
	for _, f := range []*fixture{openSample(t, sample), write(openFixture(t, t.TempDir()))} {
		for name, content := range f.files() {
			afterSwitch := name == folder{to: day(3)}.manifest() || name == folder{to: day(4)}.manifest()
			if strings.HasPrefix(content, "vipkv-backup 6 ") != afterSwitch {
				t.Errorf("%s is %.20q", name, content)
			}
		}
		if tenants := f.catalog().Tenants; len(tenants) != 2 || tenants[0].Gone || tenants[1].Gone {
			t.Errorf("both tenants exist, but the catalog has %+v", tenants)
		}
	}
}

func TestLateRunOfAFormerPrimaryIsNoTakeOver(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.adjust = func(p *Part) { p.Switched = p.Name == "a" && f.cluster == "west" }
	f.cluster = "east"
	f.run(1, map[string]int64{"a": 0})
	f.cluster = "west"
	f.run(2, map[string]int64{"a": 0, "only-west": 0})
	f.cluster = "east"
	f.run(3, map[string]int64{"a": 1})
	for _, s := range f.catalog().Tenants {
		if s.Gone {
			t.Errorf("%s counts as deleted", s.Name)
		}
	}
}
