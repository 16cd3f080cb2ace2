package archive

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/vipkv/vipkv/kv/backup/store"
)

// addingStore has the permissions of a job, which cannot delete.
type addingStore struct{ store.Store }

func (addingStore) Delete(context.Context, string) error { return store.ErrRefused }

// pagesOf returns a page for each word. Each letter stands for a record.
func pagesOf(text string) (pages []UsagePage) {
	for word := range strings.FieldsSeq(text) {
		pages = append(pages, UsagePage{Sealed: []byte(word), Version: sumOfKeys([]byte(word))})
	}
	return pages
}

func TestOpenUsageIsStoredOnce(t *testing.T) {
	ctx, objects, records := t.Context(), newMemoryStore(), new(ClusterRecords)
	a := New(addingStore{objects})
	expect := func(want string) {
		t.Helper()
		if pages, err := a.Usage(ctx, 0, 5); err != nil || string(bytes.Join(pages, []byte(" "))) != want {
			t.Fatalf("got %q, %v; want %q", pages, err, want)
		}
	}
	update := func(text string, puts int64) {
		t.Helper()
		before := objects.puts
		must(t, a.StoreOpenUsage(ctx, records, 5, pagesOf(text), records.Open[5]))
		if expect(text); objects.puts-before != puts {
			t.Errorf("%q took %d writes, want %d", text, objects.puts-before, puts)
		}
	}
	update("ab c", 2)
	update("ab c", 0)
	update("ab cd", 1)
	update("ab cd e", 2)
	must(t, objects.Delete(ctx, openUsagePrefix(0, 5)+"2"))
	if _, err := a.Usage(ctx, 0, 5); !errors.Is(err, store.ErrMissing) {
		t.Errorf("without the last page: %v", err)
	}
	update("ab cd e", 1)

	must(t, a.StoreUsage(ctx, 0, 5, [][]byte{[]byte("abcdef")}))
	expect("abcdef")
	if left, _ := a.openUsage(ctx, 0, 5); len(left) > 0 {
		t.Errorf("the closed day still has the pages %q", left)
	}
}

func TestOpenUsageLosesNoRecordInACrash(t *testing.T) {
	for puts := range int64(3) {
		ctx, objects, records, left := t.Context(), newMemoryStore(), new(ClusterRecords), new(atomic.Int64)
		must(t, New(objects).StoreOpenUsage(ctx, records, 5, pagesOf("bc de"), nil))
		left.Store(puts)
		if err := New(crashingStore{objects, left}).StoreOpenUsage(ctx, records, 5, pagesOf("ab cd e"), records.Open[5]); !errors.Is(err, errCrash) {
			t.Fatal(err)
		}
		pages, err := New(objects).Usage(ctx, 0, 5)
		if lost := strings.Trim("bcde", string(bytes.Join(pages, nil))); err != nil || lost != "" {
			t.Errorf("after %d writes, the pages are %q: %v", puts, pages, err)
		}
	}
}

// 0.6.0 reads the object of each listed day. Its restore begins with the last, and reports the first error.
func TestOpenUsageAsksOlderProgramsForANewerOne(t *testing.T) {
	ctx, objects, records := t.Context(), newMemoryStore(), new(ClusterRecords)
	a := New(objects)
	must(t, a.StoreOpenUsage(ctx, records, 5, pagesOf("ab"), nil))
	must(t, a.NewWriter("cluster", day(5)).StoreClusterRecords(ctx, records))
	must(t, a.getJSON(ctx, folder{to: day(5)}.clusterRecords(), records))
	if last := objects.objects[usageName(0, records.Days[len(records.Days)-1])]; !bytes.HasPrefix(last.data, []byte("vipkv-backup 8 ")) {
		t.Errorf("the last of the days %v has %q", records.Days, last.data)
	}
}
