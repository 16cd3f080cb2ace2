package archive

import (
	"context"
	"errors"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// unreadableStore fails the reads for which refusal returns an error.
type unreadableStore struct {
	store.Store
	refusal func(name string) error
}

func (s unreadableStore) Get(ctx context.Context, name string) ([]byte, error) {
	if err := s.refusal(name); err != nil {
		return nil, err
	}
	return s.Store.Get(ctx, name)
}

func (s unreadableStore) GetRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := s.refusal(name); err != nil {
		return nil, err
	}
	return s.Store.GetRange(ctx, name, offset, length)
}

// The first two runs are archived. They have the only chain of a deleted tenant, and the start of the first chain of another.
func TestArchivedRunStopsOnlyWhatNeedsIt(t *testing.T) {
	ctx, f := t.Context(), openFixture(t, t.TempDir())
	for i, from := range []map[string]int64{{"a": 0, "leaver": 0}, {"a": 1, "leaver": 1}, {"a": 2}, {"a": 0}, {"a": 4}, {"a": 0}, {"a": 6}} {
		f.run(int64(i+1), from)
	}
	whole := f.Archive
	f.Archive = New(unreadableStore{f.store, func(name string) error {
		if strings.Contains(name, runsFolder+runID(day(1))) || strings.Contains(name, runsFolder+runID(day(2))) {
			return store.ErrArchived
		}
		return nil
	}})

	overview, err := f.Overview(ctx)
	must(t, err)
	if archived, damaged := SplitArchived(overview.Damaged); len(archived) != 2 || len(damaged) > 0 {
		t.Errorf("archived: %v; damaged: %v", archived, damaged)
	}
	for at, found := range map[proto.Timestamp]bool{0: true, day(5): true, day(3): false} {
		c, err := f.CatalogFor(ctx, "", "a", at)
		must(t, err)
		if _, _, err = c.Find(ctx, "a", at); (err == nil) != found || !found && !strings.Contains(err.Error(), "archive class") {
			t.Errorf("at %s: %v", Clock(at), err)
		}
	}
	_, err = f.CatalogSince(ctx, 0, false)
	must(t, err)
	c := f.catalog()
	problems, err := (&Verifier{Archive: f.Archive, Keys: f.keyfile}).Tenants(ctx, c, c.Tenants)
	if archived, damaged := SplitArchived(problems); err != nil || len(archived) != 2 || len(damaged) > 0 {
		t.Errorf("the verification has found %v, %v", problems, err)
	}

	if pruned := f.prune(30); len(pruned.Runs)+len(pruned.Problems)+len(pruned.Archived) > 0 {
		t.Errorf("within the window: %+v", pruned)
	}
	if pruned := f.prune(3); len(pruned.Runs) != 3 || len(pruned.Problems) > 0 || len(pruned.Archived) != 2 {
		t.Errorf("before the window: %+v", pruned)
	}
	f.Archive = whole
	f.expectWindows("a 1-2, a 6-7, leaver 1-2")
}

func TestUnusableSegmentIsPassedOver(t *testing.T) {
	ctx, g := t.Context(), newGenerator(t, 1, 10, time.Minute)
	for g.commit(New(g.store)); g.runs < 20; {
		g.run(New(g.store))
	}
	outage, reads := errors.New("the server is down"), 0
	overview := func(s store.Store, refusal error) error {
		reads = 0
		c, err := New(unreadableStore{s, func(name string) error {
			if !strings.HasPrefix(name, indexFolder) {
				return nil
			}
			reads++
			return refusal
		}}).Overview(ctx)
		if err == nil && (len(c.Runs) != g.runs || len(c.Damaged) > 0) {
			t.Errorf("%v: there are %d runs, and the damage %v", refusal, len(c.Runs), c.Damaged)
		}
		return err
	}
	for refusal, want := range map[error]error{store.ErrDenied: nil, store.ErrArchived: nil, outage: outage} {
		if err := overview(g.store, refusal); !errors.Is(err, want) || reads == 0 {
			t.Errorf("%v: %v after %d reads", refusal, err, reads)
		}
	}

	if err := overview(hugeSegments{g.store}, nil); err != nil || reads > 0 {
		t.Errorf("%d huge segments were read: %v", reads, err)
	}
}

// hugeSegments lists each object of the index with 2 GiB.
type hugeSegments struct{ store.Store }

func (s hugeSegments) List(ctx context.Context, prefix string, enter func(string) bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, enter) {
			if strings.HasPrefix(o.Name, indexFolder) {
				o.Size = 2 << 30
			}
			if !yield(o, err) {
				return
			}
		}
	}
}
