package spill

import (
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
)

const (
	runBytesMax        = 24 << 20 // the memory in which entries are collected
	groupOverheadBytes = 128
	// runsMax is the number of runs that are merged at once. Each needs a block of memory.
	runsMax = 512
)

// Grouper is an external sort of entries by the name of their group. The entries of a group keep their order. Its memory does not
// depend on their number, and its file takes at most half of the free space. The zero value is empty. After an error that has
// ErrFile, it can only be closed.
type Grouper struct {
	runBytesMax, runsMax int // for tests; 0: the constants

	groups map[string]*[]byte // the entries since the last run, each after its length
	bytes  int                // the memory of groups

	spool Spool
	runs  []extent // the oldest first
}

// Entries are those of one group. They can be read once, and end after an error. The receiver may keep each.
type Entries = iter.Seq2[[]byte, error]

// Add copies an entry, which must not be empty.
func (g *Grouper) Add(name, entry []byte) error {
	group := g.groups[string(name)]
	if group == nil {
		if g.groups == nil {
			g.groups = make(map[string]*[]byte)
		}
		group = new([]byte)
		g.groups[string(name)], g.bytes = group, g.bytes+len(name)+groupOverheadBytes
	}
	g.bytes -= cap(*group)
	*group = append(binary.AppendUvarint(*group, uint64(len(entry))), entry...)
	if g.bytes += cap(*group); g.bytes < cmp.Or(g.runBytesMax, runBytesMax) {
		return nil
	}
	return g.writeRun()
}

func (g *Grouper) writeRun() error {
	if len(g.groups) == 0 {
		return nil
	}
	w := newRunWriter(&g.spool)
	for _, name := range slices.Sorted(maps.Keys(g.groups)) {
		w.writeItem([]byte(name))
		w.write(*g.groups[name])
		w.writeItem(nil)
	}
	run, err := w.finish()
	g.groups, g.bytes, g.runs = nil, 0, append(g.runs, run)
	return err
}

// Flush does all writing that the next Each needs.
func (g *Grouper) Flush() error {
	err := g.writeRun()
	for err == nil && len(g.runs) > cmp.Or(g.runsMax, runsMax) {
		err = g.joinRuns()
	}
	return err
}

// joinRuns replaces the runs by fewer and longer ones in a new spool.
func (g *Grouper) joinRuns() error {
	var next Spool
	var joined []extent
	for part := range slices.Chunk(g.runs, cmp.Or(g.runsMax, runsMax)) {
		w := newRunWriter(&next)
		err := merge(&g.spool, part, func(name string, entries Entries) error {
			w.writeItem([]byte(name))
			for entry, err := range entries {
				if err != nil {
					return err
				}
				w.writeItem(entry)
			}
			w.writeItem(nil)
			return w.err
		})
		run, finishErr := w.finish()
		if err := cmp.Or(err, finishErr); err != nil {
			next.Close()
			return err
		}
		joined = append(joined, run)
	}
	g.spool.Close()
	g.spool, g.runs = next, joined
	return nil
}

// Each calls take for all groups, in the order of their names. take may add entries, which only a later Each sees.
func (g *Grouper) Each(take func(name string, entries Entries) error) error {
	if err := g.Flush(); err != nil {
		return err
	}
	return merge(&g.spool, g.runs, take)
}

// Close frees the grouper, and leaves it empty.
func (g *Grouper) Close() {
	g.spool.Close()
	g.groups, g.bytes, g.runs = nil, 0, nil
}

func merge(spool *Spool, runs []extent, take func(name string, entries Entries) error) error {
	var m merger
	for i, run := range runs {
		r := &runReader{spool: spool, rest: run, number: i}
		name, err := r.readItem()
		if err != nil {
			return Wrap(err)
		}
		r.name, m.runs = string(name), append(m.runs, r)
	}
	for heap.Init(&m.runs); len(m.runs) > 0 && m.err == nil; {
		name := m.runs[0].name
		err := take(name, func(yield func([]byte, error) bool) {
			for entry := m.next(name); entry != nil || m.err != nil; entry = m.next(name) {
				if !yield(entry, m.err) || m.err != nil {
					return
				}
			}
		})
		if err != nil {
			return err
		}
		for m.next(name) != nil { // what take has left
		}
	}
	return m.err
}

type merger struct {
	runs runReaders // those that have groups left
	err  error
}

// next returns the next entry of the lowest group. It returns nil at the group's end, and after an error.
func (m *merger) next(name string) []byte {
	for m.err == nil && len(m.runs) > 0 && m.runs[0].name == name {
		r := m.runs[0]
		item, err := r.readItem()
		if err == nil && len(item) > 0 {
			return item
		} else if err == nil {
			item, err = r.readItem()
		}
		if errors.Is(err, io.EOF) && !errors.Is(err, ErrFile) {
			heap.Pop(&m.runs)
		} else if m.err = Wrap(err); err == nil {
			r.name = string(item)
			heap.Fix(&m.runs, 0)
		}
	}
	return nil
}

// runReaders is a heap with the lowest name first, and the oldest run among those with that name.
type runReaders []*runReader

func (h runReaders) Len() int      { return len(h) }
func (h runReaders) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h runReaders) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].name, h[j].name), cmp.Compare(h[i].number, h[j].number)) < 0
}
func (h *runReaders) Push(r any) { *h = append(*h, r.(*runReader)) }
func (h *runReaders) Pop() any {
	r := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return r
}
