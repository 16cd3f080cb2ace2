package watch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

func FuzzToken(f *testing.F) {
	h := newTokenHeader([]byte("cluster"), 7, target{span: prefixSpan("a/")})
	for _, c := range []cursor{{from: 5}, {to: 9}, {from: 5, to: 9, key: "ka/1", version: 6}} {
		if got, err := h.parse(h.token(c)); err != nil || got.cursor != c || len(got.seen) > 0 {
			f.Errorf("%+v comes back as %+v, %v", c, got, err)
		}
		f.Add(h.token(c))
		resync := h.token(cursor{to: 20, key: "ka/0"}, c, c)
		if got, err := h.parse(resync); err != nil || got.cursor.key != "ka/0" || !slices.Equal(got.seen, []cursor{c, c}) {
			f.Errorf("a resync after %+v comes back as %+v, %v", c, got, err)
		}
		f.Add(resync)
	}
	f.Fuzz(func(t *testing.T, token []byte) {
		body := bytes.Clone(token[:max(0, len(token)-tokenSumBytes)])
		for _, token := range [][]byte{token, binary.BigEndian.AppendUint32(body, crc32.ChecksumIEEE(body))} {
			if d, err := h.parse(token); err == nil && !bytes.Equal(h.token(d.cursor, d.seen...), token) {
				t.Errorf("%x is accepted as %+v", token, d)
			}
		}
	})
}

func TestTokenFromBeforeRestore(t *testing.T) {
	before, after := newTokenHeader([]byte("old"), 7, target{}), newTokenHeader([]byte("new"), 7, target{})
	if _, err := after.parse(before.token(cursor{from: 5})); !errors.As(err, new(*rpcerr.GapError)) {
		t.Errorf("%v, want a gap", err)
	}
}

// The index finds a watcher for exactly the names of its span.
func FuzzIndex(f *testing.F) {
	f.Add("a/", "a0", "a/1")
	f.Add("a\xff", "b", "a\xff\xff")
	f.Add("\xff", "", "\xff1")
	f.Add("ab", "ad", "ac")
	f.Add("a", "a\x00", "a")
	f.Fuzz(func(t *testing.T, lo, hi, name string) {
		w, found := &watcher{span: span{lo, hi}}, false
		var x index
		x.add(w)
		x.each([]byte(name), func(*watcher) { found = true })
		if x.remove(w); found != w.contains(name) || len(x.byPrefix)+len(x.lengths) > 0 {
			t.Errorf("%q in %q: found %t, and %+v is left", name, w.span, found, x)
		}
	})
}
