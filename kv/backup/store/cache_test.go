package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"testing"

	"pgregory.net/rapid"
)

func TestACacheReadsWhatItsStoreDoes(t *testing.T) {
	ctx, content := t.Context(), make([]byte, 3*pageBytes+5)
	_, _ = rand.Read(content) // never fails
	plain, err := Open(ctx, "dir:"+t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(plain.Put(ctx, "odd", content), plain.Put(ctx, "one-page", content[5:5+pageBytes])); err != nil {
		t.Fatal(err)
	}
	nearAPage := rapid.Custom(func(t *rapid.T) int64 {
		return max(0, rapid.Int64Range(0, 3).Draw(t, "pages")*pageBytes+rapid.Int64Range(-6, 6).Draw(t, "bytes"))
	})
	rapid.Check(t, func(t *rapid.T) {
		c := WithCache(plain, rapid.IntRange(0, 5).Draw(t, "pages")*pageBytes).(*cache)
		for _, err := range c.List(ctx, "o", nil) {
			if err != nil {
				t.Fatal(err)
			}
		}
		for range 20 {
			name := rapid.SampledFrom([]string{"odd", "one-page", "other"}).Draw(t, "name")
			offset, length := nearAPage.Draw(t, "offset"), nearAPage.Draw(t, "length")
			read := func(s Store) ([]byte, error) {
				if length == 0 {
					return s.Get(ctx, name)
				}
				return s.GetRange(ctx, name, offset, length)
			}
			got, err := read(c)
			if want, wantErr := read(plain); !bytes.Equal(got, want) || (err == nil) != (wantErr == nil) || c.bytes > c.bytesMax {
				t.Fatalf("got %d bytes and %v, want %d and %v; it keeps %d", len(got), err, len(want), wantErr, c.bytes)
			}
			clear(got) // callers own the result
		}
	})
}
