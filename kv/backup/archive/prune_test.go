package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/store"
)

// lockingStore refuses to replace or delete the objects whose names begin with one of locked.
type lockingStore struct {
	store.Store
	locked []string
}

func (s *lockingStore) refuse(ctx context.Context, name string) error {
	exists, err := s.Has(ctx, name)
	if exists && slices.ContainsFunc(s.locked, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
		return fmt.Errorf("%s: %w", name, store.ErrRefused)
	}
	return err
}

func (s *lockingStore) Put(ctx context.Context, name string, data []byte) error {
	if err := s.refuse(ctx, name); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, data)
}

func (s *lockingStore) Delete(ctx context.Context, name string) error {
	if err := s.refuse(ctx, name); err != nil {
		return err
	}
	return s.Store.Delete(ctx, name)
}

// lock locks the runs of some days, and the marks of Prune.
func (f *fixture) lock(days ...int64) *lockingStore {
	s := &lockingStore{Store: f.store, locked: []string{prunedName}}
	for _, d := range days {
		s.locked = append(s.locked, runsFolder+runID(day(d)))
	}
	f.Archive = New(s)
	return s
}

// expectWindows compares the days that each tenant can be restored to, and verifies the archive.
func (f *fixture) expectWindows(want string) {
	f.t.Helper()
	var got []string
	for _, s := range f.catalog().Tenants {
		for _, w := range s.Windows() {
			got = append(got, fmt.Sprintf("%s %d-%d", s.Name, w.First/day(1), w.Last/day(1)))
		}
	}
	if got := strings.Join(got, ", "); got != want {
		f.t.Errorf("the windows are %q, want %q", got, want)
	}
	must(f.t, f.problems(f.keyfile))
}

// withLeaver returns an archive in which the tenant "leaver" has ended on day 2, and "a" has begun a new chain on day 4.
func withLeaver(t *testing.T) *fixture {
	f := openFixture(t, t.TempDir())
	for i, from := range []map[string]int64{{"a": 0, "leaver": 0}, {"a": 1, "leaver": 1}, {"a": 2}, {"a+": 3, "a": 0}} {
		f.run(int64(i+1), from)
	}
	f.run(9, map[string]int64{"a": 4})
	return f
}

func TestADeletedTenantKeepsNoValuesOfOthers(t *testing.T) {
	f := withLeaver(t)
	_, chain, err := f.catalog().Find(t.Context(), "a", day(1))
	must(t, err)
	erased, err := f.Frame(t.Context(), chain[0], chain[0].Section(frame.Keys)[0])
	must(t, err)
	before := f.files()
	planned, err := f.Prune(t.Context(), PruneOptions{Now: time.UnixMilli(day(10).Physical()), Keep: 5 * 24 * time.Hour, DryRun: true})
	if err != nil || !maps.Equal(before, f.files()) {
		t.Fatalf("a dry run has changed the archive, or failed: %v", err)
	}
	pruned := f.prune(5)
	if len(pruned.Runs) != 1 || len(pruned.Repacked) != 2 || len(pruned.Ended) != 1 || pruned.Bytes != planned.Bytes || len(planned.Repacked) != 2 {
		t.Errorf("pruned %+v, and planned %+v", pruned, planned)
	}
	for name, content := range f.files() {
		if strings.Contains(content, string(erased)) {
			t.Errorf("%s still has a value from before the window", name)
		}
	}
	f.expectWindows("a 4-9, leaver 1-2")
	if again := f.prune(5); len(again.Runs)+len(again.Repacked) > 0 || len(f.keysObjects("a")) != 1 {
		t.Errorf("the second prune: %+v; the keys are %v", again, f.keysObjects("a"))
	}
	f.expectToForget("leaver", "leaver")
	must(t, f.Forget(t.Context(), f.keys["leaver"].DomainId))
	f.prune(5)
	f.expectWindows("a 4-9")
	for d, want := range map[int64]bool{3: true, 9: true, 10: false} {
		if has, err := f.HasRun(t.Context(), day(d)); err != nil || has != want {
			t.Errorf("has the run of day %d: %v, %v", d, has, err)
		}
	}
}

// crashingStore fails each change after the first few.
type crashingStore struct {
	store.Store
	changes *atomic.Int64
}

var errCrash = errors.New("crashed")

func (s crashingStore) Put(ctx context.Context, name string, data []byte) error {
	if s.changes.Add(-1) < 0 {
		return errCrash
	}
	return s.Store.Put(ctx, name, data)
}

func (s crashingStore) Delete(ctx context.Context, name string) error {
	if s.changes.Add(-1) < 0 {
		return errCrash
	}
	return s.Store.Delete(ctx, name)
}

func TestAPruneThatIsKilledLosesNothing(t *testing.T) {
	whole := withLeaver(t)
	for changes, err := int64(0), errCrash; err != nil; changes++ {
		dir, s := t.TempDir(), crashingStore{changes: new(atomic.Int64)}
		must(t, os.CopyFS(dir, os.DirFS(whole.dir)))
		f := openFixture(t, dir)
		s.Store = f.store
		s.changes.Store(changes)
		if _, err = New(s).Prune(t.Context(), PruneOptions{Now: time.UnixMilli(day(10).Physical()), Keep: 5 * 24 * time.Hour}); !errors.Is(err, errCrash) {
			must(t, err)
		}
		must(t, f.problems(f.keyfile))
		f.prune(5)
		f.expectWindows("a 4-9, leaver 1-2")
	}
}

func TestPruneGoesPastLockedRunsAndHidesNone(t *testing.T) {
	f := openFixture(t, t.TempDir())
	for i, from := range []map[string]int64{{"a": 0}, {"a+": 1, "a": 0}, {"a+": 2, "a": 0}, {"a": 3}, {"a+": 4, "a": 0}} {
		f.run(int64(i+1), from)
	}
	locks := f.lock(4, 5)
	if pruned := f.prune(0); len(pruned.Runs) != 2 || len(pruned.Locked) != 1 || !strings.Contains(pruned.Locked[0].Error(), runID(day(4))) {
		t.Errorf("pruned %+v", pruned)
	}
	f.expectWindows("a 3-5")
	locks.locked = []string{prunedName}
	f.prune(0)
	f.expectWindows("a 5-5")
}

func TestALockedRunIsRepackedOnce(t *testing.T) {
	f := withLeaver(t)
	locks := f.lock(2)
	f.prune(5)
	f.expectWindows("a 1-2, a 4-9, leaver 1-2")
	if old, _, err := f.catalog().Find(t.Context(), "a", day(2)); err != nil || !old.PrunedAfter(day(2)) || old.PrunedAfter(day(4)) {
		t.Errorf("the deletion of day 3 is not reported: %v", err)
	}
	folders := len(f.catalog().listing.folders)
	if pruned := f.prune(5); len(pruned.Locked) != 1 || len(f.catalog().listing.folders) != folders {
		t.Errorf("pruned %+v", pruned)
	}
	locks.locked = nil
	f.prune(5)
	f.expectWindows("a 4-9, leaver 1-2")
}

func TestPruneDeletesOnlyOldLeftovers(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	want, domain := f.files(), DomainText(f.keys["a"].DomainId)
	for i, modified := range []int64{8, 10} {
		killed := folder{to: day(modified)}
		for _, name := range []string{killed.object(0), KeysRef{killed.to, 1}.name(f.keys["a"].DomainId),
			fmt.Sprintf("keys/.%s-%d", domain, i), fmt.Sprintf("forgotten/.%s-%d", domain, i), fmt.Sprint(".PRUNED-", i), fmt.Sprint("keys/.stray-", i)} {
			must(t, f.store.Put(t.Context(), name, []byte("x")))
			must(t, os.Chtimes(filepath.Join(f.dir, name), time.Time{}, time.UnixMilli(killed.to.Physical())))
			if modified == 10 || strings.Contains(name, "stray") {
				want[name] = "x"
			}
		}
	}
	f.prune(0)
	if got := f.files(); !maps.Equal(got, want) {
		t.Errorf("left %v", slices.Sorted(maps.Keys(got)))
	}
}

func TestPruneOfAnEmptyDestinationFails(t *testing.T) {
	_, err := openFixture(t, t.TempDir()).Prune(t.Context(), PruneOptions{})
	if _, notFound := errors.AsType[*NotFoundError](err); !notFound {
		t.Error(err)
	}
}

// Two jobs have continued the same part, and many tenants fill several blocks of each manifest.
func TestSummariesAgreeWithTheChains(t *testing.T) {
	f, many := openFixture(t, t.TempDir()), map[string]int64{}
	for i := range 2*blockParts + 1 {
		many[fmt.Sprint("t", i)] = 0
	}
	f.run(1, many)
	for to, from := range []int64{2: 1, 3: 1, 4: 2, 6: 5, 7: 3} {
		if from != 0 {
			f.run(int64(to), map[string]int64{"t0": from})
		}
	}
	c := f.catalog()
	for _, s := range c.Tenants {
		loaded, err := c.Load(t.Context(), s)
		must(t, err)
		var spans []Window
		for _, chain := range loaded.Chains {
			spans = append(spans, Window{chain.First(), chain.Last()})
		}
		if !slices.Equal(spans, s.spans) || len(loaded.Parts()) != s.PartCount || s.Broken != (len(loaded.Orphans) > 0) || s.Broken != (s.Name == "t0") {
			t.Errorf("%+v has the chains %v", s, spans)
		}
	}
}

// Another prune, with a shorter window, runs between this one's reading of the archive and its first write.
func TestConcurrentPrunesKeepEachOthersMarks(t *testing.T) {
	f := openFixture(t, t.TempDir())
	for _, to := range []int64{1, 4, 8} {
		f.run(to, map[string]int64{"a": 0})
	}
	slow := New(hookedStore{f.store, sync.OnceFunc(func() { f.prune(1) })})
	_, err := slow.Prune(t.Context(), PruneOptions{Now: time.UnixMilli(day(10).Physical()), Keep: 5 * 24 * time.Hour})
	must(t, err)
	if floor := f.catalog().pruned.floors[f.keys["a"].DomainId]; floor != day(8) {
		t.Errorf("the floor is %d, and the runs before %d are deleted", floor, day(8))
	}
}

// A run of another job is committed after the prune has read the archive, and continues the chain that it would delete.
func TestPruneSparesAChainThatIsContinuedMeanwhile(t *testing.T) {
	f := openFixture(t, t.TempDir())
	f.run(1, map[string]int64{"a": 0})
	f.run(4, map[string]int64{"a": 0})
	slow := New(hookedStore{f.store, sync.OnceFunc(func() { f.run(9, map[string]int64{"a": 1}) })})
	if _, err := slow.Prune(t.Context(), PruneOptions{Now: time.UnixMilli(day(10).Physical()), Keep: 5 * 24 * time.Hour}); err == nil {
		t.Error("the prune has not noticed the run")
	}
	f.prune(5)
	c := f.catalog()
	if _, kept := c.indexOf(day(1)); !kept || c.Tenants[0].Newest() != day(9) {
		t.Errorf("the newest point in time is %d, and the start of its chain is kept: %v", c.Tenants[0].Newest(), kept)
	}
}
