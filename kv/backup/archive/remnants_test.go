package archive

import (
	"slices"
	"strings"
	"testing"
)

// openMoved returns an archive in which the cluster "new" has restored "app" under its name. The fixture calls it "copy".
func openMoved(t *testing.T) *fixture {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.cluster, f.adjust = "new", f.restoredAs("app", day(2))
	f.run(3, map[string]int64{"copy": 0, "other": 0})
	return f
}

func (f *fixture) forgetAndPrune(keep int64, names ...string) {
	for _, name := range names {
		must(f.t, f.Forget(f.t.Context(), f.keys[name].DomainId))
	}
	f.prune(keep)
}

// expectGone checks the tenant "app" in the whole catalog, and in that of a restore of all tenants.
func (f *fixture) expectGone(when string, want bool) {
	f.t.Helper()
	for _, c := range []*Catalog{f.catalog(), f.catalogSince(0)} {
		if got := c.byDomain[f.keys["app"].DomainId].Gone; got != want || len(c.Damaged) > 0 {
			f.t.Errorf("%s: gone is %t, want %t; damage: %v", when, got, want, c.Damaged)
		}
	}
}

func TestPruningAForgottenSuccessorBringsAMovedTenantBack(t *testing.T) {
	for story, play := range map[string]func(*fixture){
		"a run shows its deletion": func(f *fixture) {
			f.run(4, map[string]int64{"other": 0})
			f.forgetAndPrune(0, "copy")
		},
		"that run follows the prune": func(f *fixture) {
			f.forgetAndPrune(0, "copy")
			f.run(4, map[string]int64{"other": 0})
		},
		"an incremental part stays for another tenant": func(f *fixture) {
			f.run(4, map[string]int64{"copy": 3, "other": 0})
			f.run(7, map[string]int64{"other": 4})
			f.forgetAndPrune(5, "copy")
		},
	} {
		t.Run(story, func(t *testing.T) {
			f := openMoved(t)
			play(f)
			f.expectGone("after the prune", true)
			f.cluster = "recovered"
			for _, to := range []int64{8, 9} { // the second Prune has only the marks of the first
				f.run(to, map[string]int64{"other": 0})
				f.prune(0)
				f.expectGone("after the prune of "+Clock(day(to)), true)
			}
			f.expectTenants("listed", f.catalog().Tenants, "app", "other")

			f.forgetAndPrune(0, "app")
			for name := range f.files() {
				if strings.HasPrefix(name, remnantsName) {
					t.Errorf("%s outlasts the tenant that needs it", name)
				}
			}
		})
	}
}

// The successor swaps names with "other", and both are restored in a third cluster.
func TestATenantThatHasMovedTwiceBecomesARival(t *testing.T) {
	f := openMoved(t)
	domain := func(name string) uint64 { return f.keys[name].DomainId }
	f.adjust = func(p *Part) {
		p.Successions = []Succession{{domain("copy"), domain("other"), day(4), "app", "other"}}
		p.Name = map[string]string{"copy": "other", "other": "app"}[p.Name]
	}
	f.run(5, map[string]int64{"copy": 3, "other": 3})
	f.cluster, f.adjust = "third", func(p *Part) {
		if p.Since = day(6); p.Name == "copy2" {
			p.Name, p.Sources = "other", []uint64{domain("copy"), domain("app")}
		} else {
			p.Name, p.Sources = "app", []uint64{domain("other")}
		}
	}
	f.run(7, map[string]int64{"copy2": 0, "other2": 0})
	left := []string{"copy", "other", "copy2", "other2"}
	for _, name := range []string{"copy", "other"} {
		f.forgetAndPrune(0, name)
		f.expectGone("without "+name, true)
		c := f.catalog()
		left = slices.DeleteFunc(left, func(o string) bool { return o == name })
		f.expectTenants("rivals", c.Rivals(c.byDomain[domain("other2")], 0))
		f.expectTenants("successors", c.Successors(c.byDomain[domain("app")], day(1)), left...)
	}
}

func TestForgettingADrillsCopyRevivesTheOriginal(t *testing.T) {
	for story, play := range map[string]func(*fixture){
		"the drill has ended": func(*fixture) {},
		"the drill goes on": func(f *fixture) {
			f.omitted = []Omission{{Domain: f.keys["copy"].DomainId}}
			f.run(4, map[string]int64{"other": 0})
		},
		"the drill deletes the copy, and the first cluster goes on": func(f *fixture) {
			f.run(4, map[string]int64{"other": 0})
			f.prune(0)
			f.cluster = "cluster"
			f.run(5, map[string]int64{"app": 1})
			f.cluster = "new"
			f.run(6, map[string]int64{"other": 0})
			f.run(7, map[string]int64{"other": 0})
		},
	} {
		t.Run(story, func(t *testing.T) {
			f := openMoved(t)
			f.forgetAndPrune(0, "copy")
			play(f)
			f.expectGone("after the prune", false)
			f.prune(0)
			f.expectGone("after the next prune", false)
			if found, _, err := f.catalog().Find(t.Context(), "app", 0); err != nil || found.Domain != f.keys["app"].DomainId {
				t.Errorf("the name finds %v, %v", found, err)
			}
		})
	}
}

func TestForgettingAClusterTakesTheOriginalOfAForgottenDrill(t *testing.T) {
	f := openMoved(t)
	must(t, f.Forget(t.Context(), f.keys["copy"].DomainId))
	retired, others, err := f.catalog().OfCluster("cluster")
	must(t, err)
	f.expectTenants("retired", retired)
	f.expectTenants("others", others, "app")

	f.run(4, map[string]int64{"other": 0})
	retired, _, err = f.catalog().OfCluster("cluster")
	must(t, err)
	f.expectTenants("retired after the copy's deletion", retired, "app")
}
