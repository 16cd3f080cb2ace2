package mvcc_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// eachIn calls f with the items that a view has in range n.
func (c *cluster) eachIn(view storage.Reader, n int, f func(k, v []byte)) {
	lower, upper := keys.DataSpan(c.span(n))
	it, _ := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper}) // never fails
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		f(bytes.Clone(k), bytes.Clone(v))
	}
}

func (c *cluster) brokenStreams() []*mvcc.BrokenStream {
	survey := mvcc.StreamSurvey{MayDelete: c.lifecycle}
	for n := range c.bytes {
		start, _ := c.span(n)
		survey.BeginRange(start)
		c.eachIn(c.store.NewView(), n, survey.Add)
	}
	return survey.Broken()
}

// writeMended is mvcc.Mending.Write.
func (c *cluster) writeMended(k, v []byte, delta int64) error {
	var batch storage.Batch
	if v == nil {
		batch.Delete(k)
	} else {
		batch.Set(k, v)
	}
	key, _, _ := keys.ParseData(k)
	return c.apply(c.find(mvcc.Route{Key: key}), &mvcc.Result{Batch: &batch, DeltaBytes: delta})
}

// recoverFrom gives each range the data of a view, or none if that is nil, and mends the streams.
func (c *cluster) recoverFrom(t rapid.TB, views []storage.Reader) []*mvcc.BrokenStream {
	c.store, c.windows = txntest.NewStore(), map[string]*mvcc.Window{}
	for n, view := range views {
		if view != nil {
			c.eachIn(view, n, c.store.Set)
		}
		c.bytes[n] = c.store.Bytes(c.span(n))
	}
	clear(c.past)
	broken := c.brokenStreams()
	for _, b := range broken {
		check(t, b.Mend(mvcc.Mending{Now: c.tick(1), Draw: c.draw, Write: c.writeMended}))
	}
	c.tick(1000)
	return broken
}

// checkUsable reads the whole stream, backs it up, and appends to it. It returns the records that it has read.
func (l *life) checkUsable(t rapid.TB) []*vipkvpb.Record {
	if again := l.c.brokenStreams(); len(again) > 0 {
		t.Fatalf("the stream is still broken: %+v", again[0])
	}
	h := l.head(t)
	page, err := l.c.read(&vipkvpb.ReadRequest{Stream: []byte("s"), Limit: 10_000}, nil)
	if check(t, err); uint64(len(page.Records)) != h.LastSeq+1-h.FloorSeq {
		t.Fatalf("%d records for the head %v", len(page.Records), h)
	}
	_, err = l.c.do(&mvcc.Request{Message: &vipkvpb.BatchLastRequest{Streams: [][]byte{[]byte("s")}}})
	check(t, err)
	l.c.checkBackup(t, moment{l.c.tick(1), h})
	_, err = l.c.append(records("s", 1))
	check(t, err)
	l.c.checkBackup(t, moment{l.c.tick(1), l.head(t)})
	l.c.checkWindows(t)
	return page.Records
}

// Each range of a stream is whole, gone, or as it was at some earlier time.
func TestMendedStreamIsUsable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLife()
		l.send(t, nil, records("s", 130))
		l.split(t)
		past := []storage.Reader{nil}
		actions := l.actions()
		actions[""] = func(*rapid.T) { past = append(past, l.c.store.NewView()) }
		t.Repeat(actions)
		var views []storage.Reader
		for range l.c.bytes {
			age := rapid.OneOf(rapid.Just(0), rapid.Just(len(past)-1), rapid.IntRange(0, len(past)-1))
			views = append(views, past[age.Draw(t, "age")])
		}
		l.c.recoverFrom(t, views)
		l.checkUsable(t)
		l.send(t, nil, &vipkvpb.DeleteStreamRequest{Stream: []byte("s")})
		l.c.collectAt(t, l.c.tick(hourMillis), func() {})
		l.checkUsable(t)
	})
}

// A stream of 600 records lies in three ranges, which begin at records 100 and 200.
func TestMendKeepsWhatIsLeft(t *testing.T) {
	for gone, want := range map[string]string{
		"0":   "false [{1 99}] 100 600 false",
		"1":   "false [{100 199}] 1 600 false",
		"2":   "true [{200 200}] 1 200 false",
		"02":  "true [{1 99} {200 200}] 100 200 false",
		"012": "true [{1 200}] 201 200 true",
	} {
		l := newLife()
		l.send(t, nil, records("s", 600))
		l.c.split(keys.StreamRecord(testTenant, []byte("s"), 100))
		l.c.split(keys.StreamRecord(testTenant, []byte("s"), 200))
		before, err := l.c.read(&vipkvpb.ReadRequest{Stream: []byte("s"), Limit: 1000}, nil)
		check(t, err)
		views := slices.Repeat([]storage.Reader{l.c.store.NewView()}, 3)
		for _, n := range gone {
			views[n-'0'] = nil
		}
		b := l.c.recoverFrom(t, views)[0]
		if got := fmt.Sprint(b.HeadLost, b.Lost, b.Floor, b.Last, b.Deleted); got != want {
			t.Errorf("without the ranges %s: %s, want %s", gone, got, want)
		}
		for _, rec := range l.checkUsable(t) {
			old := before.Records[rec.Seq-1]
			lost := slices.ContainsFunc(b.Lost, func(s mvcc.Seqs) bool { return s.First <= rec.Seq && rec.Seq <= s.Last })
			stub := rec.State == vipkvpb.RecordState_RECORD_REDACTED && rec.AppendedVersion != old.Version &&
				proto.Timestamp(rec.AppendedVersion).Physical() == proto.Timestamp(old.Version).Physical()
			if lost && !stub || !lost && !gproto.Equal(rec, old) {
				t.Fatalf("without the ranges %s: %v was %v", gone, rec, old)
			}
		}
	}
}

// Nodes from before the gate Watches refuse the head of a deleted stream.
func TestMendDeletesNoStreamOfAnOldCluster(t *testing.T) {
	l := &life{c: newCluster()}
	l.send(t, nil, records("s", 600))
	l.c.split(keys.StreamRecord(testTenant, []byte("s"), 200))
	l.c.recoverFrom(t, []storage.Reader{nil, nil})
	if h := l.head(t); !h.Exists || len(l.checkUsable(t)) != 0 {
		t.Errorf("the head is %v", h)
	}
}

// An old head has an intent for numbers that the other range has given out since.
func TestMendRemovesAnOutdatedIntent(t *testing.T) {
	l := newLife()
	l.send(t, nil, records("s", 10))
	unlocked := l.c.store.NewView()
	check(t, l.c.lockS(l.c.tick(1), 1))
	locked := l.c.store.NewView()
	l.c.recoverFrom(t, []storage.Reader{unlocked})
	l.send(t, nil, records("s", 300))
	l.c.split(keys.StreamRecord(testTenant, []byte("s"), 200))
	l.c.recoverFrom(t, []storage.Reader{l.c.store.NewView(), locked})
	if got := l.checkUsable(t); len(got) != 200 {
		t.Errorf("%d records", len(got))
	}
}
