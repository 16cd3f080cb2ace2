package txntest_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/txntest"
)

// overlayRun applies the same batches to an overlay and to a copy of its base.
type overlayRun struct {
	overlay *storage.Overlay
	base    *txntest.Store
	want    *txntest.Store
	all     storage.Batch // the sum of the applied batches
}

func drawEngineKey(t *rapid.T) []byte {
	key := []byte(rapid.SampledFrom([]string{"a", "a\x00", "b", "c", "cc"}).Draw(t, "key"))
	if ts := rapid.IntRange(0, 3).Draw(t, "ts"); ts > 0 {
		return keys.Version(key, proto.Timestamp(ts))
	}
	return keys.Data(key)
}

// write sets a key that does not exist, or deletes one that does, as an evaluation does.
func (r *overlayRun) write(t *rapid.T) {
	b := &storage.Batch{}
	key := drawEngineKey(t)
	if _, err := r.want.NewView().Get(key); errors.Is(err, storage.ErrNotFound) {
		b.Set(key, []byte{byte(len(slices.Collect(r.all.Ops)))})
	} else {
		b.Delete(key)
	}
	if err := errors.Join(r.overlay.Apply(b), r.want.Apply(b)); err != nil {
		t.Fatal(err)
	}
	r.all.Append(b)
}

// walk makes the same moves with an iterator of the overlay and one of the expected store.
func (r *overlayRun) walk(t *rapid.T) {
	o := storage.IterOptions{Lower: drawEngineKey(t), Upper: drawEngineKey(t)}
	if keys.Compare(o.Lower, o.Upper) > 0 {
		o.Lower, o.Upper = o.Upper, o.Lower
	}
	got, err := r.overlay.NewIter(o)
	if err != nil {
		t.Fatal(err)
	}
	want, err := r.want.NewView().NewIter(o)
	if err != nil {
		t.Fatal(err)
	}
	there := false
	for range rapid.IntRange(1, 12).Draw(t, "moves") {
		move := rapid.SampledFrom([]string{"ge", "lt", "next", "prev", "prefix"}).Draw(t, "move")
		if !there && move != "lt" {
			move = "ge"
		}
		key := drawEngineKey(t)
		if rapid.Bool().Draw(t, "first read a prefix") {
			if got, want := withPrefix(got, key), withPrefix(want, key); !slices.Equal(got, want) {
				t.Fatalf("prefix of %x: %q, want %q", key, got, want)
			}
			if move != "lt" {
				move = "ge"
			}
		}
		step := func(it storage.Iter) bool {
			switch move {
			case "ge":
				return it.SeekGE(key)
			case "lt":
				return it.SeekLT(key)
			case "next":
				return it.Next()
			case "prev":
				return it.Prev()
			}
			return it.NextPrefix()
		}
		a, b := step(got), step(want)
		if there = b; a != b {
			t.Fatalf("%s %x: %v, want %v", move, key, a, b)
		}
		if there && item(got) != item(want) {
			t.Fatalf("%s %x: %s, want %s", move, key, item(got), item(want))
		}
	}
	if err := errors.Join(got.Close(), want.Close()); err != nil {
		t.Fatal(err)
	}
}

// withPrefix returns the items from key on that have its prefix.
func withPrefix(it storage.Iter, key []byte) (items []string) {
	for ok := it.SeekPrefixGE(key); ok; ok = it.Next() {
		items = append(items, item(it))
	}
	return items
}

func item(it storage.Iter) string {
	k, v := it.Item()
	return fmt.Sprintf("%x = %x", k, v)
}

func (r *overlayRun) check(t *rapid.T) {
	key := drawEngineKey(t)
	got, err := r.overlay.Get(key)
	want, wantErr := r.want.NewView().Get(key)
	if !bytes.Equal(got, want) || errors.Is(err, storage.ErrNotFound) != errors.Is(wantErr, storage.ErrNotFound) {
		t.Fatalf("get %x: %x, %v, want %x, %v", key, got, err, want, wantErr)
	}
}

// An overlay shows the state of its base after the batches. Its own batch has the same effect on the base as all these
// batches.
func TestOverlay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &overlayRun{base: txntest.NewStore(), want: txntest.NewStore()}
		for range rapid.IntRange(0, 6).Draw(t, "in the base") {
			b := &storage.Batch{}
			b.Set(drawEngineKey(t), []byte("base"))
			if err := errors.Join(r.base.Apply(b), r.want.Apply(b)); err != nil {
				t.Fatal(err)
			}
		}
		r.overlay = storage.NewOverlay(r.base.NewView())
		t.Repeat(map[string]func(*rapid.T){"write": r.write, "write2": r.write, "walk": r.walk, "": r.check})
		sum := r.overlay.Batch()
		if err := r.base.Apply(sum); err != nil {
			t.Fatal(err)
		}
		show := func(s *txntest.Store) (out string) {
			s.Each(func(k, v []byte) { out += fmt.Sprintf("%x=%x ", k, v) })
			return out
		}
		if got, want := show(r.base), show(r.want); got != want {
			t.Fatalf("the overlay's batch leads to %s, want %s", got, want)
		}
	})
}

// An iterator that had passed its last item began again at the first one.
func TestExhaustedOverlayIteratorStays(t *testing.T) {
	overlay, b := storage.NewOverlay(txntest.NewStore().NewView()), &storage.Batch{}
	key := rapid.Custom(drawEngineKey).Example(1)
	b.Set(key, []byte("v"))
	if err := overlay.Apply(b); err != nil {
		t.Fatal(err)
	}
	it, err := overlay.NewIter(storage.IterOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	if !it.SeekGE(key) || it.Prev() || it.Next() || it.NextPrefix() || it.Prev() {
		t.Error("the iterator misses its only item, or moves after it was exhausted")
	}
}
