package watch

import "slices"

// index finds the watchers of a name. It files each under the prefix of its span, so a lookup costs one probe for each
// length of prefix that is in use.
type index struct {
	byPrefix map[string][]*watcher
	lengths  []lengthCount // ascending
}

type lengthCount struct{ length, count int }

func (x *index) add(w *watcher) {
	if x.byPrefix == nil {
		x.byPrefix = map[string][]*watcher{}
	}
	p := w.prefix()
	w.indexSlot = len(x.byPrefix[p])
	x.byPrefix[p] = append(x.byPrefix[p], w)
	x.count(len(p), 1)
}

func (x *index) remove(w *watcher) {
	p := w.prefix()
	if x.byPrefix[p] = removeSlot(x.byPrefix[p], w, func(w *watcher) *int { return &w.indexSlot }); len(x.byPrefix[p]) == 0 {
		delete(x.byPrefix, p)
	}
	x.count(len(p), -1)
}

func (x *index) count(length, n int) {
	i, found := slices.BinarySearchFunc(x.lengths, length, func(c lengthCount, length int) int { return c.length - length })
	if !found {
		x.lengths = slices.Insert(x.lengths, i, lengthCount{length: length})
	}
	if x.lengths[i].count += n; x.lengths[i].count == 0 {
		x.lengths = slices.Delete(x.lengths, i, i+1)
	}
}

// each calls f with the watchers whose spans contain name.
func (x *index) each(name []byte, f func(*watcher)) {
	for _, c := range x.lengths {
		if c.length > len(name) {
			return
		}
		for _, w := range x.byPrefix[string(name[:c.length])] {
			if w.lo <= string(name) && (w.hi == "" || string(name) < w.hi) {
				f(w)
			}
		}
	}
}

// removeSlot removes an element from an unordered list in which each element knows its index.
func removeSlot[T any](list []*T, element *T, slot func(*T) *int) []*T {
	i, last := *slot(element), len(list)-1
	list[i], *slot(list[last]) = list[last], i
	list[last] = nil
	return list[:last]
}
