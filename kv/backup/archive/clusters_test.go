package archive

import (
	"errors"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto"
)

// restoredAs returns an adjustment for the runs in which the tenant "copy" is a restore of "app", complete at a moment.
func (f *fixture) restoredAs(name string, since proto.Timestamp) func(*Part) {
	return func(p *Part) {
		if p.Name == "copy" {
			if p.Name, p.Since = name, since; p.From == 0 {
				p.Sources = []uint64{f.keys["app"].DomainId}
			}
		}
	}
}

// expectTenants compares tenants with the names that they have in the fixture.
func (f *fixture) expectTenants(what string, got []*Summary, want ...string) {
	f.t.Helper()
	if !slices.EqualFunc(got, want, func(s *Summary, name string) bool { return s.Domain == f.keys[name].DomainId }) {
		f.t.Errorf("%s: got %d tenants, want %q", what, len(got), want)
	}
}

func TestOnlyARestoreThatTakesATenantsPlaceSucceedsIt(t *testing.T) {
	for _, c := range []struct {
		story, name string
		afterwards  map[string]int64 // a later run of the first cluster
		successors  []string
		namesakes   []string
	}{
		{story: "the cluster is lost", name: "app", successors: []string{"copy"}},
		{story: "a move", name: "app", afterwards: map[string]int64{"other": 1}, successors: []string{"copy"}},
		{story: "a drill", name: "app", afterwards: map[string]int64{"app": 1, "other": 1}, namesakes: []string{"app"}},
		{story: "an inspection", name: "check"},
	} {
		t.Run(c.story, func(t *testing.T) {
			f := openFixture(t, t.TempDir())
			if f.run(1, map[string]int64{"app": 0, "other": 0}); c.afterwards != nil {
				f.run(3, c.afterwards)
			}
			f.cluster, f.adjust = "new", f.restoredAs(c.name, day(2))
			f.run(4, map[string]int64{"copy": 0})
			catalog := f.catalog()
			f.expectTenants("successors", catalog.Successors(catalog.byDomain[f.keys["app"].DomainId], day(1)), c.successors...)
			f.expectTenants("namesakes", catalog.Namesakes(catalog.byDomain[f.keys["copy"].DomainId]), c.namesakes...)
		})
	}
}

// The tenant "app" gets the name "shop" after its last run here, and is restored under that name from another archive.
func TestErasuresMissATenantThatWasRenamedBeforeItsMove(t *testing.T) {
	for _, c := range []struct {
		name       string
		at         proto.Timestamp
		successors []string
	}{{"shop", day(3), []string{"copy"}}, {"check", day(3), nil}, {"shop", day(1), nil}} {
		f := openFixture(t, t.TempDir())
		f.run(2, map[string]int64{"app": 0})
		f.cluster, f.adjust = "new", func(p *Part) {
			f.restoredAs(c.name, day(4))(p)
			p.SourceAt, p.SourceName = c.at, "shop"
		}
		f.run(5, map[string]int64{"copy": 0})
		catalog := f.catalog()
		f.expectTenants(c.name+" from "+Clock(c.at), catalog.Successors(catalog.byDomain[f.keys["app"].DomainId], day(2)), c.successors...)
	}
}

func TestARecoveryTurnsAReplacementIntoAMove(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0, "other": 0})
	f.adjust = f.restoredAs("copy", day(1)+1)
	f.run(2, map[string]int64{"app": 1, "other": 1, "copy": 0})
	f.adjust = f.replaced("app", "copy", day(3))
	f.run(4, map[string]int64{"app": 2, "other": 2, "copy": 0})
	f.cluster = "recovered"
	f.run(5, map[string]int64{"app": 0, "other": 0})
	f.run(6, map[string]int64{"other": 5})
	c := f.catalog()
	f.expectTenants("successors after the replacement", c.Successors(c.byDomain[f.keys["app"].DomainId], day(4)))
}

// The restored cluster has a clone of "app", which gets that name when the tenant of the name replaces it.
func TestAReplacedCloneSucceedsALostTenant(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.cluster, f.adjust = "new", f.restoredAs("clone", day(2))
	f.run(3, map[string]int64{"copy": 0})
	f.adjust = func(p *Part) {
		p.Successions = []Succession{{f.keys["copy"].DomainId, 7, day(4), "clone", "app"}}
		f.restoredAs("app", day(2))(p)
	}
	f.run(5, map[string]int64{"copy": 3})
	c := f.catalog()
	f.expectTenants("successors", c.Successors(c.byDomain[f.keys["app"].DomainId], day(1)))
}

func TestPruneAndForgetNameTheChainsOfALostCluster(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0, "deleted": 0, "unrestored": 0})
	f.run(2, map[string]int64{"app": 1, "unrestored": 1})
	f.expectTenants("stale before a restore", f.prune(3).Stale, "app", "unrestored")

	f.cluster, f.adjust = "new", f.restoredAs("app", day(3))
	f.run(8, map[string]int64{"copy": 0})
	pruned := f.prune(3)
	f.expectTenants("ended", pruned.Ended, "app", "deleted")
	f.expectTenants("stale", pruned.Stale, "unrestored")
	retired, others, err := f.catalog().OfCluster("cluster")
	must(t, err)
	f.expectTenants("retired", retired, "app", "deleted")
	f.expectTenants("others", others, "unrestored")
	f.expectToForget("app", "")

	f.run(9, map[string]int64{"later": 0})
	f.expectToForget("app", "copy")
	c := f.catalog()
	f.expectTenants("the chains that stay readable", c.MovedFrom(c.byDomain[f.keys["copy"].DomainId]), "app")
}

func TestAClusterThatHasTakenOverShowsWhichTenantsAreGone(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0, "deleted": 0})
	f.cluster = "recovered"
	f.run(2, map[string]int64{"app": 0})
	f.expectToForget("deleted", "deleted")

	f.cluster = "cluster" // both clusters serve
	f.run(3, map[string]int64{"app": 1, "deleted": 1})
	f.cluster = "recovered"
	f.run(4, map[string]int64{"app": 2})
	f.expectToForget("deleted", "")
}

func TestPruneBringsADeletedTenantBack(t *testing.T) {
	for _, c := range []struct {
		story, cluster, tenant string // of the last runs
		only                   []string
	}{
		{story: "after a recovery", cluster: "recovered", tenant: "app"},
		{story: "after the loss of the cluster and a forget", cluster: "new", tenant: "copy"},
		{story: "after a change to a job with a list", cluster: "cluster", tenant: "app", only: []string{"app"}},
	} {
		t.Run(c.story, func(t *testing.T) {
			f := openFixture(t, t.TempDir())
			f.run(1, map[string]int64{"app": 0, "deleted": 0})
			f.run(2, map[string]int64{"app": 1})
			if c.tenant != "app" {
				must(t, f.Forget(t.Context(), f.keys["app"].DomainId))
			}
			f.cluster, f.only = c.cluster, c.only
			for _, to := range []int64{3, 4} { // the second Prune has only the marks of the first
				f.run(to, map[string]int64{c.tenant: 0})
				f.prune(0)
				for _, catalog := range []*Catalog{f.catalog(), f.catalogSince(0)} {
					if _, kept := catalog.indexOf(day(2)); kept || !catalog.byDomain[f.keys["deleted"].DomainId].Deleted {
						t.Fatalf("on day %d the tenant is not deleted, or the run of day 2 is kept (%t)", to, kept)
					}
				}
			}
		})
	}
}

func TestATenantThatOnlyACopyHasDeletedOutlivesPrune(t *testing.T) {
	for story, omitted := range map[string]bool{"it is backed up again": false, "its backup fails": true} {
		f := openFixture(t, t.TempDir())
		f.run(1, map[string]int64{"app": 0, "other": 0})
		f.cluster = "copy"
		f.run(2, map[string]int64{"app": 0})
		f.prune(0)
		domain, parts := f.keys["other"].DomainId, map[string]int64{"app": 0, "other": 0}
		if f.cluster = "cluster"; omitted {
			f.omitted = []Omission{{Domain: domain}}
			delete(parts, "other")
		}
		if f.run(3, parts); f.catalog().byDomain[domain].Deleted {
			t.Errorf("%s, but the tenant counts as deleted", story)
		}
	}
}

func TestATenantThatARecoveredClusterHasReplacedIsGone(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.cluster, f.adjust = "recovered", f.replaced("app", "copy", day(2))
	f.run(3, map[string]int64{"copy": 0})
	f.expectToForget("copy", "app")
}

func TestARunWithoutItsFramesNamesTheLastCompleteOne(t *testing.T) {
	for _, newest := range []map[string]int64{{"a": 2}, {"a+": 2, "a": 0}} {
		f := openFixture(t, t.TempDir())
		f.run(1, map[string]int64{"a": 0})
		f.run(2, map[string]int64{"a": 1})
		f.run(3, newest)
		must(t, f.store.Delete(t.Context(), folder{to: day(3)}.object(0)))
		tenant, chain, err := f.catalogSince(0).Find(t.Context(), "a", 0)
		must(t, err)
		if e, ok := errors.AsType[*IncompleteError](tenant.CheckObjects(t.Context(), chain)); !ok || e.Usable != day(2) {
			t.Errorf("after the run %v: %v", newest, e)
		}
	}
}

func TestPruneKeepsTheWindowOfATenantThatADrillHasCopied(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.run(2, map[string]int64{"app": 1})
	f.cluster, f.adjust = "drill", f.restoredAs("app", day(2)+1)
	f.run(3, map[string]int64{"copy": 0})
	f.run(4, map[string]int64{"copy": 0})
	if pruned := f.prune(3); len(pruned.Runs) != 1 {
		t.Errorf("it has deleted %v, want the drill's first run", pruned.Runs)
	}
	if _, chain, err := f.catalog().FindIn(t.Context(), "cluster", "app", 0); err != nil || len(chain) != 2 {
		t.Errorf("the original has %d parts: %v", len(chain), err)
	}
}

func TestAMoveOutlastsTheRunsInWhichTheSuccessorHadTheName(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"app": 0})
	f.cluster, f.adjust = "new", f.restoredAs("app", day(2))
	f.run(3, map[string]int64{"copy": 0, "next": 0})
	f.adjust = func(p *Part) {
		p.Successions = []Succession{{f.keys["copy"].DomainId, f.keys["next"].DomainId, day(4), "app", "next"}}
		if p.Name == "next" {
			p.Name, p.Since = "app", day(4)
		}
		f.restoredAs("next", day(2))(p)
	}
	f.run(5, map[string]int64{"copy": 0, "next": 0})
	if pruned := f.prune(3); len(pruned.Runs) != 1 {
		t.Fatalf("it has deleted %v", pruned.Runs)
	}
	c := f.catalog()
	f.expectTenants("successors", c.Successors(c.byDomain[f.keys["app"].DomainId], day(1)), "copy", "next")
}
