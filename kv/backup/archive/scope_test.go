package archive

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

func (f *fixture) catalogSince(at proto.Timestamp) *Catalog {
	c, err := f.CatalogSince(f.t.Context(), at, false)
	must(f.t, err)
	return c
}

func TestCatalogSinceLeavesOldChainsUnread(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0, "deleted": 0})
	f.run(2, map[string]int64{"app": 1, "deleted": 1})
	f.run(3, map[string]int64{"app+": 2, "app": 0})
	f.cluster, f.adjust = "new", f.restoredAs("app", day(3)+1)
	for to, from := range []int64{0, 4, 5, 6, 0, 8} {
		f.run(int64(to+4), map[string]int64{"copy": from})
	}
	c := f.catalogSince(0)
	var read []proto.Timestamp
	for _, r := range c.Runs {
		read = append(read, r.To/day(1))
	}
	if want := []proto.Timestamp{1, 3, 4, 7, 8, 9}; !slices.Equal(read, want) {
		t.Errorf("it has the runs of the days %d, want %d", read, want)
	}
	f.expectTenants("gone", slices.DeleteFunc(c.Tenants, func(s *Summary) bool { return !s.Gone }), "app", "deleted")
}

// restorable describes what a restore of all tenants to a moment finds in a catalog.
func (f *fixture) restorable(c *Catalog, at proto.Timestamp) (lines []string) {
	for _, s := range c.Tenants {
		line := s.Name + " is gone"
		if !s.Gone || at != 0 && s.Newest() >= at {
			line = s.Name + ":"
			_, chain, _ := c.Find(f.t.Context(), s.Name, at) // no chain if it fails
			for _, p := range chain {
				line += fmt.Sprintf(" %d", uint64(p.To/day(1)))
			}
		}
		lines = append(lines, line)
	}
	return lines
}

// The histories have new, deleted and omitted tenants, new keys within chains, jobs for one tenant, and lost manifests.
func TestCatalogSinceFindsWhatTheWholeCatalogDoes(t *testing.T) {
	const days = 12
	seeds := uint64(40)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		f, random := openFixture(t, t.TempDir()), rand.New(rand.NewPCG(seed, 0))
		names, last := []string{"a", "b", "c"}, map[string]int64{}
		for to := int64(1); to <= days; to++ {
			if random.IntN(4) == 0 {
				names[random.IntN(len(names))] = fmt.Sprint("new", to)
			}
			from, included := map[string]int64{}, names
			if f.only, f.omitted = nil, nil; random.IntN(5) == 0 {
				f.only, included = names[:1], names[:1]
			}
			for _, name := range included {
				switch n := random.IntN(8); {
				case last[name] == 0 || n == 0:
					from[name] = 0
				case n == 1:
					f.omitted = append(f.omitted, Omission{Domain: f.keys[name].DomainId, Newest: day(last[name])})
					continue
				case n <= 3:
					from[name+"+"], from[name] = last[name], 0
				case n == 4:
					f.keys[name].Generation++
					fallthrough
				default:
					from[name] = last[name]
				}
				last[name] = to
			}
			f.run(to, from)
		}
		if random.IntN(4) == 0 {
			must(t, f.store.Delete(t.Context(), folder{to: day(1 + random.Int64N(days))}.manifest()))
		}
		whole := f.catalog()
		for at := proto.Timestamp(0); at <= day(days); at += day(1) / 2 {
			if got, want := f.restorable(f.catalogSince(at), at), f.restorable(whole, at); !slices.Equal(got, want) {
				t.Errorf("seed %d, at %s: got %q, want %q", seed, Clock(at), got, want)
			}
		}
	}
}
