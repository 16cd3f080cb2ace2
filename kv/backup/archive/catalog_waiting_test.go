package archive

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// withWaitingSuccessor returns an archive in which "app" has a chain of the days 1 and 2. On the days 4 to 6, the runs of "next"
// wait for its first full part, under the name "app". relate says how next has got that name.
func withWaitingSuccessor(t *testing.T, cluster string, relate func(p *Part, former uint64)) *fixture {
	f := openFixture(t, t.TempDir())
	f.only = []string{"app", "other"}
	f.run(1, map[string]int64{"app": 0})
	f.run(2, map[string]int64{"app": 1})
	f.cluster = cluster
	f.detach()
	detach := f.adjust
	f.adjust = func(p *Part) {
		if p.Name == "next" {
			detach(p)
			p.Name, p.Since = "app", day(3)
			relate(p, f.keys["app"].DomainId)
		}
	}
	f.run(4, map[string]int64{"next": 0, "other": 0})
	f.run(5, map[string]int64{"next": 4, "other": 4})
	f.run(6, map[string]int64{"next": 5, "other": 0})
	return f
}

func replaces(p *Part, former uint64) {
	p.Successions = []Succession{{Predecessor: former, Successor: p.Domain, At: day(3), Name: "app", OtherName: "old"}}
}

// expectWaitingSuccessor checks what a restore of "app" learns from a catalog, and returns the predecessor.
func expectWaitingSuccessor(t *testing.T, c *Catalog) *Tenant {
	t.Helper()
	ctx := t.Context()
	if _, _, err := c.Find(ctx, "app", 0); !errors.As(err, new(*NotFoundError)) || !strings.Contains(err.Error(), "is not finished") {
		t.Errorf("the newest backup of the name: %v", err)
	}
	former, _, err := c.Find(ctx, "app", day(2))
	must(t, err)
	successors := c.Successors(former.Summary, day(2))
	if len(successors) != 1 {
		t.Fatalf("the successors are %v", successors)
	}
	next, err := c.Load(ctx, successors[0])
	must(t, err)
	parts, err := next.Waiting(ctx, day(2))
	if must(t, err); len(parts) != 2 || next.AwaitedFull(day(2)) != day(4) || len(next.Chains) > 0 {
		t.Errorf("%d parts wait for the full one of %v", len(parts), next.AwaitedFull(day(2)))
	}
	return former
}

func TestPredecessorDoesNotStandInForAWaitingSuccessor(t *testing.T) {
	f := withWaitingSuccessor(t, "cluster", replaces)
	if former := expectWaitingSuccessor(t, f.catalog()); former.Name != "old" {
		t.Errorf("the predecessor is named %q", former.Name)
	}
	partial, err := f.CatalogSince(t.Context(), 0, false)
	must(t, err)
	expectWaitingSuccessor(t, partial)

	f.finishFull(f.keys["next"].DomainId)
	next, chain, err := f.catalog().Find(t.Context(), "app", 0)
	if must(t, err); chain.Last() != day(6) || next.AwaitedFull(0) != 0 {
		t.Errorf("after the full backup, the chain ends at %v", chain.Last())
	}
}

func TestLostClusterIsNotRetiredForAWaitingCopy(t *testing.T) {
	c := withWaitingSuccessor(t, "second", func(p *Part, former uint64) { p.Sources = []uint64{former} }).catalog()
	former := expectWaitingSuccessor(t, c)
	if retired, _, err := c.OfCluster("cluster"); err != nil || len(retired) > 0 || former.Gone {
		t.Errorf("the only restorable backup counts as retired: %v, %v", retired, err)
	}
	if _, _, err := c.Find(t.Context(), "app", 0); !strings.Contains(fmt.Sprint(err), "give --cluster cluster") {
		t.Errorf("the refusal does not say how to get that backup: %v", err)
	}
	_, _, err := c.FindIn(t.Context(), "cluster", "app", 0)
	must(t, err)
}

func TestPruneKeepsWaitingPartsWhileARestoreReadsThem(t *testing.T) {
	f := withWaitingSuccessor(t, "cluster", replaces)
	prune := func() Pruned {
		pruned, err := f.Prune(t.Context(), PruneOptions{Now: time.Now().Add(continuableFor + time.Hour)})
		must(t, errors.Join(err, f.problems(f.keyfile)))
		return pruned
	}
	for _, want := range []int{2, 0} { // the old chain of the other tenant goes
		if pruned := prune(); len(pruned.Repacked) != want || len(pruned.Runs) > 0 {
			t.Errorf("got %+v, want %d repacked runs", pruned, want)
		}
		expectWaitingSuccessor(t, f.catalog())
	}
	must(t, f.Forget(t.Context(), f.keys["app"].DomainId))
	if pruned := prune(); len(pruned.Runs) != 4 {
		t.Errorf("without the predecessor: %+v", pruned)
	}
}

func TestVerifyReadsTheWaitingPartsOfASuccessor(t *testing.T) {
	f := withWaitingSuccessor(t, "cluster", replaces)
	f.run(7, map[string]int64{"next": 6})
	object := folder{to: day(7)}.object(0)
	f.flip(object, 20)
	c := f.catalog()
	former, err := c.Named("old")
	must(t, err)
	problems, err := (&Verifier{Archive: f.Archive}).Tenants(t.Context(), c, former)
	if must(t, err); !strings.Contains(fmt.Sprint(problems), object) {
		t.Errorf("the problems are %v", problems)
	}
}
