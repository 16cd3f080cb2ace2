package archive

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// archiveObjects makes the objects with one of the texts in their names unreadable, until undo is called.
func (f *fixture) archiveObjects(texts ...string) (undo func()) {
	whole := f.Archive
	f.Archive = New(unreadableStore{f.store, func(name string) error {
		for _, text := range texts {
			if strings.Contains(name, text) {
				return store.ErrArchived
			}
		}
		return nil
	}})
	return func() { f.Archive = whole }
}

func TestHiddenTenantCountsUnlessItsDeletionIsProven(t *testing.T) {
	f := openFixture(t, t.TempDir())
	for i, from := range []map[string]int64{{"a": 0, "leaver": 0}, {"a": 0}, {"a": 2}} {
		f.run(int64(i+1), from)
	}
	f.archiveObjects(runsFolder + runID(day(1)))
	expect := func(want int, cluster string, at proto.Timestamp, withDeleted bool) {
		t.Helper()
		c, err := f.CatalogSince(t.Context(), at, withDeleted)
		must(t, err)
		hidden, err := c.HiddenAt(t.Context(), cluster, at, withDeleted)
		if err != nil || len(hidden) != want || want == 1 && (hidden[0].Domain != f.keys["leaver"].DomainId || !errors.Is(hidden[0].Err, store.ErrArchived)) {
			t.Errorf("got %v, %v", hidden, err)
		}
	}
	expect(1, "", 0, false) // it may be another cluster's
	expect(0, f.cluster, 0, false)
	expect(1, f.cluster, 0, true)
	expect(1, f.cluster, day(1), false)

	census := clusterCensus{day(3), clusterHash(f.cluster)}
	must(t, f.putOnce(t.Context(), census.name(), withHeader(nil)))
	expect(0, "", 0, false)
	must(t, f.store.Delete(t.Context(), census.name()))

	must(t, f.storePruneMarks(t.Context(), pruneMarks{deleted: map[uint64]proto.Timestamp{f.keys["leaver"].DomainId: day(3)}}))
	expect(0, "", 0, false)
	expect(1, "", day(1), false)
}

// The first chain of a stays for b's sake, and Prune deletes a's changes after it. Only the marks tell a restore of that chain.
func TestArchivedObjectsDoNotHidePrunedChanges(t *testing.T) {
	ctx, f := t.Context(), openFixture(t, t.TempDir())
	for i, from := range []map[string]int64{{"a": 0, "b": 0}, {"a": 1}, {"a": 0}, {"c": 0}, {"c": 0}} {
		f.run(int64(i+1), from)
	}
	a := func() *Tenant {
		c := f.catalog()
		tenant, err := c.Load(ctx, c.byName["a"][0])
		must(t, err)
		return tenant
	}
	must(t, f.storePruneMarks(ctx, pruneMarks{floors: map[uint64]proto.Timestamp{f.keys["a"].DomainId: day(3)}}))
	must(t, os.RemoveAll(filepath.Join(f.dir, runsFolder, runID(day(2)))))
	marks, err := filepath.Glob(filepath.Join(f.dir, prunedName+"*"))
	must(t, err)
	for _, file := range marks {
		must(t, os.Chtimes(file, time.Time{}, time.UnixMilli(day(3).Physical())))
	}

	undo := f.archiveObjects(prunedName)
	if old, newer := a().CheckPruneMarks(day(1)), a().CheckPruneMarks(day(3)); !errors.Is(old, store.ErrArchived) || newer != nil {
		t.Errorf("before the marks: %v; after them: %v", old, newer)
	}
	undo()

	undo = f.archiveObjects(runsFolder+runID(day(1)), runsFolder+runID(day(3)))
	if pruned := f.prune(3); len(pruned.Runs) != 1 {
		t.Fatalf("got %+v", pruned)
	}
	if undo(); !a().PrunedAfter(day(1)) {
		t.Error("a prune has dropped the floor of a tenant whose runs were archived")
	}
}
