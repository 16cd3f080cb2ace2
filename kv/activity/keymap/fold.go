package keymap

import (
	"bytes"
	"cmp"
	"slices"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Compare orders entries by their keys, and a prefix before a longer one with the same first key.
func Compare(a, b *vipkvpb.KeyLoad) int {
	return cmp.Or(bytes.Compare(a.First, b.First), cmp.Compare(a.PrefixLength, b.PrefixLength))
}

// Fold returns at most limit new entries, sorted, with the same total load. It adds up entries for the same keys. If
// they are still too many, it joins light neighbours, so a heavy entry stays by itself. limit must be at least 2.
func Fold(entries []*vipkvpb.KeyLoad, limit int) (folded []*vipkvpb.KeyLoad) {
	total := 0.0
	for _, e := range slices.SortedFunc(slices.Values(entries), Compare) {
		total += e.Load
		if n := len(folded); n > 0 && Compare(folded[n-1], e) == 0 {
			join(folded[n-1], e)
		} else {
			folded = append(folded, clone(e))
		}
	}
	for heavy := total / float64(4*limit); len(folded) > limit; heavy *= 1.25 {
		kept := folded[:1]
		for i, e := range folded[1:] {
			last, excess := kept[len(kept)-1], len(kept)+len(folded)-1-i-limit
			if excess > 0 && last.Load+e.Load <= heavy {
				join(last, e)
			} else {
				kept = append(kept, e)
			}
		}
		folded = kept
	}
	return folded
}

// clone returns a copy that shares the entry's keys.
func clone(e *vipkvpb.KeyLoad) *vipkvpb.KeyLoad {
	return &vipkvpb.KeyLoad{First: e.First, PrefixLength: e.PrefixLength, Last: e.Last, Load: e.Load,
		Reads: e.Reads, Writes: e.Writes, Bytes: e.Bytes}
}

// join adds an entry to one that does not sort after it.
func join(to, e *vipkvpb.KeyLoad) {
	to.Load, to.Reads, to.Writes, to.Bytes = to.Load+e.Load, to.Reads+e.Reads, to.Writes+e.Writes, to.Bytes+e.Bytes
	last := e.Last
	if last == nil && Compare(to, e) != 0 {
		last = e.First
	}
	if bytes.Compare(last, to.Last) > 0 {
		to.Last = last
	}
}
