package enginetest

import (
	"bytes"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// RunModel compares an engine with a Model during random commits, ingests, views, reads, flushes, reopens and crashes.
func RunModel(t *rapid.T, open func() (*Harness, error)) {
	h, err := open()
	if err != nil {
		t.Fatal(err)
	}
	m := &machine{h: h, history: History{States: []Model{nil}}}
	t.Repeat(map[string]func(*rapid.T){
		"commit": m.commit,
		"ingest": m.ingest,
		"view":   m.view,
		"scan":   m.scan,
		"flush":  func(t *rapid.T) { check(t, m.h.FlushOrCompact()) },
		"reopen": m.reopen,
		"crash":  m.crash,
		"":       m.invariant,
	})
	m.closeViews(t)
	check(t, h.Close())
}

// machine is the state of RunModel: a harness, its expected states, and its open views.
type machine struct {
	h       *Harness
	history History
	views   []pinnedView
}

// pinnedView is an open view and the content that it must keep showing.
type pinnedView struct {
	view storage.View
	want Model
}

const viewsMax = 3

func check(t *rapid.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// genKey draws from a small set of keys, so that keys collide.
func genKey() *rapid.Generator[[]byte] {
	return rapid.Custom(func(t *rapid.T) []byte {
		switch rapid.IntRange(0, 3).Draw(t, "kind") {
		case 0:
			id, index := rapid.IntRange(1, 2).Draw(t, "range"), rapid.IntRange(0, 9).Draw(t, "index")
			return keys.LogEntry(proto.RangeID(id), uint64(index))
		case 1:
			return keys.Local(proto.RangeID(rapid.IntRange(1, 2).Draw(t, "range")), keys.KindApplied)
		}
		k := genUserKey().Draw(t, "user")
		if ts := rapid.SampledFrom([]uint64{0, 0, 1, 2, 255, 256, 1 << 40}).Draw(t, "ts"); ts > 0 {
			return version(k, ts)
		}
		return bare(k)
	})
}

func genUserKey() *rapid.Generator[string] {
	return rapid.SampledFrom([]string{"", "a", "a\x00", "a\x00\x09", "b", "b\xff", "c", "\xff"})
}

func genBatch(key *rapid.Generator[[]byte]) *rapid.Generator[*storage.Batch] {
	return rapid.Custom(func(t *rapid.T) *storage.Batch {
		var b storage.Batch
		for range rapid.IntRange(0, 6).Draw(t, "writes") {
			k := key.Draw(t, "key")
			switch rapid.IntRange(0, 5).Draw(t, "op") {
			case 0:
				b.Delete(k)
			case 1:
				b.DeleteRange(k, key.Draw(t, "end"))
			default:
				// Some values are large, to fill memtables and to make batches that exceed a memtable.
				n := rapid.SampledFrom([]int{0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 40_000, 140_000}).Draw(t, "size")
				b.Set(k, bytes.Repeat([]byte{byte(rapid.IntRange('a', 'z').Draw(t, "value"))}, n))
			}
		}
		return &b
	})
}

func (m *machine) commit(t *rapid.T) {
	b, sync := genBatch(genKey()).Draw(t, "batch"), rapid.Bool().Draw(t, "sync")
	check(t, m.h.Engine.Commit(b, sync))
	m.history.Add(m.history.Latest().Apply(b), sync)
}

func (m *machine) ingest(t *rapid.T) {
	from, to := genUserKey().Draw(t, "from"), genUserKey().Draw(t, "to")
	if from >= to {
		to = "\xff\xff"
	}
	span := dataSpan(from, to)
	var whole storage.Batch // the expected effect of the ingest
	whole.DeleteRange(span.Start, span.End)
	var kvs []KV
	for _, kv := range (Model{}).Apply(genBatch(genKey()).Draw(t, "tables")) {
		if span.Contains(kv.Key) {
			kvs = append(kvs, kv)
			whole.Set(kv.Key, kv.Value)
		}
	}
	// Ingest.Local must not touch the span, so its keys are drawn from below the span.
	outside := genKey().Filter(func(k []byte) bool { return keys.Compare(k, span.Start) < 0 })
	if span.Start[1] == 0 { // the span starts at the first data key, so draw only non-data keys
		outside = outside.Filter(func(k []byte) bool { return k[0] < span.Start[0] })
	}
	local := genBatch(outside).Draw(t, "local")
	whole.Append(local)
	check(t, m.h.Ingest(span, kvs, local))
	m.history.Add(m.history.Latest().Apply(&whole), true)
}

// view opens a new view. If viewsMax are open already, it checks and closes one of them instead.
func (m *machine) view(t *rapid.T) {
	if len(m.views) < viewsMax {
		m.views = append(m.views, pinnedView{m.h.Engine.NewView(), m.history.Latest()})
		return
	}
	i := rapid.IntRange(0, viewsMax-1).Draw(t, "view")
	m.checkReader(t, m.views[i].want, m.views[i].view)
	check(t, m.views[i].view.Close())
	m.views = slices.Delete(m.views, i, i+1)
}

// scan opens an iterator with random bounds, makes random moves, and compares each position with the model.
func (m *machine) scan(t *rapid.T) {
	var o storage.IterOptions
	if rapid.Bool().Draw(t, "bounded") {
		o.Lower, o.Upper = genKey().Draw(t, "lower"), genKey().Draw(t, "upper")
		if keys.Compare(o.Lower, o.Upper) > 0 {
			o.Lower, o.Upper = o.Upper, o.Lower
		}
	}
	want := m.history.Latest().Range(o.Lower, o.Upper)
	it, err := m.h.Engine.NewIter(o)
	check(t, err)
	at := -1 // the expected position in want; -1: not at an item
	for range rapid.IntRange(1, 12).Draw(t, "moves") {
		var ok bool
		move := rapid.SampledFrom([]string{"ge", "lt", "next", "prev", "prefix"}).Draw(t, "move")
		k := genKey().Draw(t, "to")
		i, _ := want.find(k)
		switch move {
		case "ge":
			ok, at = it.SeekGE(k), i
		case "lt":
			ok, at = it.SeekLT(k), i-1
		case "next":
			ok = it.Next()
			if at >= 0 { // an exhausted iterator does not move
				at++
			}
		case "prev":
			ok, at = it.Prev(), at-1
		case "prefix":
			ok, at = it.NextPrefix(), want.nextPrefix(at)
		}
		if at < 0 || at >= len(want) {
			at = -1
		}
		if got, _ := it.Item(); ok != (at >= 0) || ok && !bytes.Equal(got, want[at].Key) {
			t.Fatalf("%s %x: %v %x, want item %d of %d", move, k, ok, got, at, len(want))
		}
	}
	check(t, it.Close())
}

// nextPrefix returns the position of the first key after m[at] with a different prefix, or -1 if m[at] does not exist.
func (m Model) nextPrefix(at int) int {
	if at < 0 || at >= len(m) {
		return -1
	}
	prefix := m[at].Key[:keys.Split(m[at].Key)]
	for at++; at < len(m); at++ {
		if k := m[at].Key; !bytes.Equal(k[:keys.Split(k)], prefix) {
			break
		}
	}
	return at
}

func (m *machine) reopen(t *rapid.T) {
	m.closeViews(t)
	check(t, m.h.Reopen())
	m.history = History{States: []Model{m.history.Latest()}}
}

func (m *machine) crash(t *rapid.T) {
	m.closeViews(t)
	check(t, m.h.Crash(rapid.IntRange(0, 100).Draw(t, "keep")))
	now, err := m.history.RecoveredState(m.h.Engine)
	check(t, err)
	m.history = History{States: []Model{now}}
}

func (m *machine) closeViews(t *rapid.T) {
	for _, v := range m.views {
		m.checkReader(t, v.want, v.view)
		check(t, v.view.Close())
	}
	m.views = nil
}

func (m *machine) invariant(t *rapid.T) { m.checkReader(t, m.history.Latest(), m.h.Engine) }

func (m *machine) checkReader(t *rapid.T, want Model, r storage.Reader) {
	t.Helper()
	diff, err := want.Diff(r)
	check(t, err)
	if diff != "" {
		t.Fatal(fmt.Sprintf("differs from the model: %.200s", diff))
	}
	for _, kv := range want {
		if v, err := r.Get(kv.Key); err != nil || !bytes.Equal(v, kv.Value) {
			t.Fatalf("get %x: %d bytes, %v", kv.Key, len(v), err)
		}
	}
}
