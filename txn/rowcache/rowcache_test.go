package rowcache_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/rowcache"
	"github.com/vipkv/vipkv/txn/slab"
	"github.com/vipkv/vipkv/txn/txntest"
)

const tenant = 7

// tombstone begins like a stored one.
const tombstone = "\x02"

// allKeys returns some keys of each kind of cell, and some of none, in order.
func allKeys() (all [][]byte) {
	for _, name := range []string{"a", "a\x00"} {
		stream := []byte(name)
		row := func(rest string) []byte { return append(keys.StreamTail(tenant, stream), rest...) }
		all = append(all, keys.Plain(tenant, stream), keys.Index(tenant, keys.Joined.Entry("u", stream)),
			keys.StreamRecord(tenant, stream, 1), keys.StreamHead(tenant, stream), row("a1"), row("a2"), row("e"),
			keys.AppendMemberRow(keys.StreamPrefix(tenant, stream), "u", keys.OfMember),
			keys.AppendMemberRow(keys.StreamPrefix(tenant, stream), "u", keys.OfCursor))
	}
	slices.SortFunc(all, slices.Compare)
	return all
}

// bench is a store with a cache.
type bench struct {
	store *txntest.Store
	cache *rowcache.Cache
	stamp rowcache.Stamp
	opens int
}

func newBench(bytesMax int64) *bench {
	size := slab.Config{BytesMax: bytesMax}
	return &bench{store: txntest.NewStore(), cache: rowcache.New(size, size, size), stamp: rowcache.Stamp{Range: 1, Term: 1, Epoch: 1}}
}

func (b *bench) view(class mvcc.CacheClass, open func() storage.View) *rowcache.View {
	return b.cache.NewView(rowcache.Options{Since: b.cache.Now(), Stamp: b.stamp, Class: class,
		Open: func() (storage.View, error) { b.opens++; return open(), nil }})
}

// query is a read whose result is a text.
type query func(storage.Reader) (string, error)

func iterate(r storage.Reader, start, end []byte, f func(storage.Iter) string) (string, error) {
	lower, upper := keys.DataSpan(start, end)
	it, err := r.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return "", err
	}
	text := f(it)
	return text, it.Close()
}

// pastMarks moves an iterator from a mark to what follows the key's marks, as all readers of a cache do.
func pastMarks(it storage.Iter, ok bool, seek func([]byte) bool) bool {
	for ok {
		k, _ := it.Item()
		key, ts, _ := keys.ParseData(k)
		if ts <= keys.NewestVersion {
			break
		}
		ok = seek(keys.Version(key, keys.NewestVersion))
	}
	return ok
}

// versions reads the first items of a key from an engine key on.
func versions(from []byte, count int) query {
	return func(r storage.Reader) (string, error) {
		return iterate(r, nil, nil, func(it storage.Iter) (text string) {
			ok := pastMarks(it, it.SeekPrefixGE(from), it.SeekPrefixGE)
			for n := 1; ok; n++ {
				text += fmt.Sprintf("%q\n", slices.Concat(it.Item()))
				ok = n < count && it.Next()
			}
			return text
		})
	}
}

// joined reads the newest item of each key in the list of the user u, unless it is a tombstone.
func joined(r storage.Reader) (string, error) {
	start := keys.Index(tenant, keys.Joined.Entry("u", nil))
	return iterate(r, start, keys.Index(tenant, keys.Joined.End("u")), func(it storage.Iter) (text string) {
		for ok := it.SeekGE(keys.Data(start)); pastMarks(it, ok, it.SeekGE); ok = it.NextPrefix() {
			if k, v := it.Item(); string(v) != tombstone || keys.Split(k) == len(k) {
				text += fmt.Sprintf("%q\n", slices.Concat(k, v))
			}
		}
		return text
	})
}

// model changes a store at random while views of the cache are open.
type model struct {
	*bench
	keys     [][]byte
	inFlight []*proposal
	readers  []*reader
	writes   int
}

type proposal struct {
	batch   *storage.Batch
	change  rowcache.Change
	applied bool
}

// reader is an open view. All its answers must be those of one of the states that the store has had since it began.
type reader struct {
	view    *rowcache.View
	states  []storage.View
	failure error // of a query; Close may repeat it
}

func (m *model) engineKey(t *rapid.T) []byte {
	key := rapid.SampledFrom(m.keys).Draw(t, "key")
	switch ts := proto.Timestamp(rapid.IntRange(1, 12).Draw(t, "ts")); ts {
	case 5:
		return keys.Data(key)
	case 7:
		return keys.Mark(key, ts)
	default:
		return keys.Version(key, ts%4+1)
	}
}

func (m *model) propose(t *rapid.T) {
	b := &storage.Batch{}
	for range rapid.IntRange(1, 4).Draw(t, "ops") {
		switch k, kind := m.engineKey(t), rapid.IntRange(0, 9).Draw(t, "kind"); {
		case kind == 1, kind == 4:
			b.Set(k, []byte(tombstone))
		case kind < 6:
			m.writes++
			b.Set(k, fmt.Append(nil, m.writes, strings.Repeat("x", rapid.SampledFrom([]int{0, 0, 0, 40, 600}).Draw(t, "size"))))
		case kind < 9:
			b.Delete(k)
		default:
			if end := m.engineKey(t); keys.Compare(k, end) < 0 {
				b.DeleteRange(k, end)
			}
		}
	}
	if rapid.IntRange(0, 30).Draw(t, "wide") == 17 {
		for range 3000 {
			b.Delete(keys.Version(keys.Plain(tenant, []byte("other")), 1))
		}
	}
	m.inFlight = append(m.inFlight, &proposal{batch: b, change: m.cache.Begin(m.stamp, b.Bytes())})
}

// advance takes the oldest proposal one step further. Latches keep proposals with common keys in this order.
func (m *model) advance(t *rapid.T) {
	if len(m.inFlight) == 0 {
		t.Skip()
	}
	p, fails := m.inFlight[0], rapid.IntRange(0, 9).Draw(t, "fate") == 7
	if p.applied || fails {
		p.change.End(!fails)
		m.inFlight = m.inFlight[1:]
		return
	}
	m.store.Apply(p.batch)
	p.applied = true
	for _, r := range m.readers {
		r.states = append(r.states, m.store.NewView())
	}
}

func (m *model) settle(t *rapid.T) {
	for len(m.inFlight) > 0 {
		m.advance(t)
	}
}

// interregnum lets another leader change the store.
func (m *model) interregnum(t *rapid.T) {
	m.settle(t)
	for len(m.readers) > 0 {
		m.close(t, 0)
	}
	b := &storage.Batch{}
	b.Set(m.engineKey(t), []byte("from another leader"))
	m.store.Apply(b)
	*rapid.SampledFrom([]*uint64{&m.stamp.Term, &m.stamp.Epoch}).Draw(t, "next")++
}

func (m *model) close(t *rapid.T, i int) {
	r := m.readers[i]
	if err := r.view.Close(); err != nil && !errors.Is(err, r.failure) {
		t.Fatal(err)
	}
	m.readers = slices.Delete(m.readers, i, i+1)
}

func (m *model) begin(t *rapid.T) {
	if len(m.readers) == 3 {
		m.close(t, 0)
	}
	class := rapid.SampledFrom([]mvcc.CacheClass{mvcc.CacheStreams, mvcc.CacheStreams, mvcc.CachePlain}).Draw(t, "class")
	m.readers = append(m.readers, &reader{view: m.view(class, m.store.NewView), states: []storage.View{m.store.NewView()}})
}

func (m *model) read(t *rapid.T, i int) {
	q := joined
	if kind := rapid.IntRange(0, 5).Draw(t, "query"); kind < 4 {
		q = versions(keys.Data(rapid.SampledFrom(m.keys).Draw(t, "key")), 1)
	} else if kind == 4 {
		q = versions(m.engineKey(t), 3)
	}
	m.check(t, i, q)
}

func (m *model) check(t *rapid.T, i int, q query) (open bool) {
	r := m.readers[i]
	got, err := q(r.view)
	if errors.Is(err, rowcache.ErrChanged) && r.view.Err() == err {
		r.failure = err
		m.close(t, i)
		return false
	}
	r.states = slices.DeleteFunc(r.states, func(state storage.View) bool {
		want, _ := q(state)
		return got != want
	})
	if err != nil || len(r.states) == 0 {
		t.Fatalf("the view has answered %s, %v, which fits no state of the store", got, err)
	}
	return true
}

// readAll reads every key in a new view, and so fills the cache.
func (m *model) readAll(t *rapid.T) {
	m.begin(t)
	i := len(m.readers) - 1
	for _, key := range m.keys {
		if !m.check(t, i, versions(keys.Data(key), 1)) {
			return
		}
	}
	m.check(t, i, joined)
}

// A view shows one state of the store, whatever is written meanwhile and however small the cache is (I1 to I3).
func TestViewsAgainstTheStore(t *testing.T) {
	hits := uint64(0)
	property := func(t *rapid.T) {
		m := &model{bench: newBench(rapid.SampledFrom([]int64{1 << 20, 1 << 20, 2000, 0}).Draw(t, "size")), keys: allKeys()}
		if rapid.Bool().Draw(t, "only the list") {
			m.keys = m.keys[:2]
		}
		for range 4 {
			t.Repeat(map[string]func(*rapid.T){
				"propose": m.propose, "advance": m.advance, "interregnum": m.interregnum, "begin": m.begin, "read all": m.readAll,
				"write": func(t *rapid.T) { m.propose(t); m.settle(t) },
				"read": func(t *rapid.T) {
					if len(m.readers) == 0 {
						t.Skip()
					}
					m.read(t, rapid.IntRange(0, len(m.readers)-1).Draw(t, "reader"))
				},
			})
		}
		hits += m.cache.Stats(mvcc.CacheStreams).Hits
	}
	for round := 0; hits < 50 && round < 5; round++ { // with -short, a round has a fifth of the cases
		rapid.Check(t, property)
	}
	if hits < 50 {
		t.Errorf("the cache had only %d hits", hits)
	}
}

func (b *bench) write(f func(*storage.Batch)) {
	batch := &storage.Batch{}
	f(batch)
	change := b.cache.Begin(b.stamp, batch.Bytes())
	b.store.Apply(batch)
	change.End(true)
}

func (b *bench) mustRead(t *testing.T, v *rowcache.View, key []byte) string {
	t.Helper()
	text, err := versions(keys.Data(key), 1)(v)
	if err = errors.Join(err, v.Close()); err != nil {
		t.Fatal(err)
	}
	return text
}

func TestViewFailsIfItsRowsChangeBeforeItNeedsTheStore(t *testing.T) {
	b, head, record := newBench(1<<20), keys.StreamHead(tenant, []byte("s")), keys.StreamRecord(tenant, []byte("s"), 1)
	b.mustRead(t, b.view(mvcc.CacheStreams, b.store.NewView), head)
	v := b.view(mvcc.CacheStreams, b.store.NewView)
	if text, err := versions(keys.Data(head), 1)(v); text != "" || err != nil || b.opens != 1 {
		t.Fatalf("read %q, %v, with %d views", text, err, b.opens)
	}
	b.write(func(batch *storage.Batch) { batch.Set(keys.Version(record, 1), []byte("first")) })
	if text, err := versions(keys.Data(record), 1)(v); text != "" || !errors.Is(err, rowcache.ErrChanged) || v.Err() != err {
		t.Errorf("a view without the head has read the record %q, %v", text, err)
	}
}

// brokenView has iterators that find nothing, and tell why only when they are closed.
type brokenView struct{ storage.View }

type brokenIter struct{ storage.Iter }

func (v brokenView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := v.View.NewIter(o)
	return brokenIter{it}, err
}

func (brokenIter) SeekPrefixGE([]byte) bool { return false }
func (brokenIter) Close() error             { return errors.New("a block is damaged") }

func TestFailedReadIsNotCachedAsAMissingRow(t *testing.T) {
	b, key := newBench(1<<20), keys.Plain(tenant, []byte("k"))
	b.write(func(batch *storage.Batch) { batch.Set(keys.Version(key, 1), []byte("value")) })
	v := b.view(mvcc.CachePlain, func() storage.View { return brokenView{b.store.NewView()} })
	if _, err := versions(keys.Data(key), 1)(v); err == nil {
		t.Error("the read has succeeded")
	}
	if text := b.mustRead(t, b.view(mvcc.CachePlain, b.store.NewView), key); !strings.Contains(text, "value") {
		t.Errorf("read %q", text)
	}
}

// Neither a large batch nor the erasure of a tenant takes the cache away from another tenant.
func TestLargeChangesSpareOtherTenants(t *testing.T) {
	b, key := newBench(1<<20), keys.Plain(tenant, []byte("k"))
	b.mustRead(t, b.view(mvcc.CachePlain, b.store.NewView), key)
	b.write(func(batch *storage.Batch) { batch.DeleteRange(keys.DataSpan(keys.TenantSpan(tenant + 1))) })
	large := &storage.Batch{}
	for i := range 50_000 {
		large.Set(keys.Version(keys.Plain(tenant+1, fmt.Append(nil, i)), 1), nil)
	}
	b.cache.Begin(b.stamp, large.Bytes())
	if b.mustRead(t, b.view(mvcc.CachePlain, b.store.NewView), key); b.opens != 1 {
		t.Error("the second read has opened the store")
	}
}

// A list stays cached through joins and removals, and takes no room for the streams that were left.
func TestLeftStreamsCostNoRead(t *testing.T) {
	b := newBench(1 << 20)
	read := func() string {
		view := b.view(mvcc.CacheStreams, b.store.NewView)
		got, err := joined(view)
		if err := errors.Join(err, view.Close()); err != nil {
			t.Fatal(err)
		}
		return got
	}
	commit := func(key []byte, ts int, value string) {
		var prewrite, settle storage.Batch
		prewrite.Set(keys.Data(key), []byte("intent"))
		settle.Delete(keys.Data(key))
		settle.Set(keys.Version(key, proto.Timestamp(ts)), []byte(value))
		for _, batch := range []*storage.Batch{&prewrite, &settle} {
			change := b.cache.Begin(b.stamp, batch.Bytes())
			b.store.Apply(batch)
			change.End(true)
		}
	}
	read()
	for i := range 1000 {
		key := keys.Index(tenant, keys.Joined.Entry("u", fmt.Appendf(nil, "%0200d", i)))
		commit(key, 2*i+1, "entry")
		open := read()
		commit(key, 2*i+2, tombstone)
		if closed := read(); strings.Count(open, "entry") != 1 || closed != "" || b.opens != 1 {
			t.Fatalf("stream %d: read %q and %q, with %d views of the store", i, open, closed, b.opens)
		}
	}
}

// countingView counts the seeks of its iterators.
type countingView struct {
	storage.View
	seeks *int
}

type countingIter struct {
	storage.Iter
	seeks *int
}

func (v countingView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := v.View.NewIter(o)
	return countingIter{it, v.seeks}, err
}

func (i countingIter) SeekPrefixGE(key []byte) bool {
	*i.seeks++
	return i.Iter.SeekPrefixGE(key)
}

func TestOnlySeveralMarksCostASeek(t *testing.T) {
	for marks, want := range map[int]int{0: 1, 1: 1, 2: 2, 100: 2} {
		b, key, seeks := newBench(1<<20), keys.Plain(tenant, []byte("k")), 0
		b.write(func(batch *storage.Batch) {
			batch.Set(keys.Version(key, 1), []byte("value"))
			for ts := range proto.Timestamp(marks) {
				batch.Set(keys.Mark(key, ts+1), []byte("mark"))
			}
		})
		v := b.view(mvcc.CachePlain, func() storage.View { return countingView{b.store.NewView(), &seeks} })
		if text := b.mustRead(t, v, key); !strings.Contains(text, "value") || seeks != want {
			t.Errorf("past %d marks: read %q with %d seeks", marks, text, seeks)
		}
	}
}
