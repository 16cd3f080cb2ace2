package mvcc_test

import (
	"fmt"
	"testing"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

func TestWalkRecordsItsProgressOverRecordsOnce(t *testing.T) {
	c := newCluster()
	_, err := c.append(records("s", 20))
	must(t, err)
	first := c.tick(1)
	for _, safe := range []proto.Timestamp{first, c.tick(1), c.tick(hourMillis)} {
		c.walkAll(t, mvcc.NewWalk(safe))
		if past := c.state(0).Past; past.GetCollected() != uint64(first) || past.Removals != 1 {
			t.Errorf("after the walk at %s: %v", safe, past)
		}
	}
}

// noticingReader notes whether it was read.
type noticingReader struct {
	storage.Reader
	read bool
}

func (r *noticingReader) NewIter(o storage.IterOptions) (storage.Iter, error) {
	r.read = true
	return r.Reader.NewIter(o)
}

func TestIdleRangeIsNotReadAgain(t *testing.T) {
	c, walked, applied := newCluster(), mvcc.Walked{}, uint64(0)
	write := func(ttlMs int64) {
		mustPut(t, c, &vipkvpb.PutRequest{Key: []byte("k"), TtlMs: ttlMs})
		applied++
	}
	// Each second has a walk with a history of 2.5 s. It reads (r), also writes (w), or does nothing.
	rounds := func(want string) {
		t.Helper()
		got := ""
		for range want {
			now, state, view := c.tick(1000), c.state(0), &noticingReader{Reader: c.store.NewView()}
			w := mvcc.NewWalk(proto.MakeTimestamp(now.Physical()-2500, 0)).After(walked, now)
			state.AppliedIndex = applied
			cmd, _, err := w.Step(view, state)
			must(t, err)
			switch walked = w.Walked(); {
			case cmd != nil:
				batch, err := storage.Decode(cmd.Batch)
				must(t, err)
				must(t, c.apply(0, &mvcc.Result{Batch: &batch, DeltaBytes: cmd.DeltaBytes}))
				c.past[""], applied, got = cmd.Past, applied+1, got+"w"
			case view.read:
				got += "r"
			default:
				got += "."
			}
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	write(0)
	rounds("rrrrr...")
	write(6000)
	rounds("rrwrr...w...")
	if c.bytes[0] != 0 {
		t.Errorf("%d bytes are left", c.bytes[0])
	}
}

// A hold stays while keys are overwritten and deleted, and records are edited and truncated.
func TestCountAddsToItsPreviousResult(t *testing.T) {
	c := newCluster()
	c.lifecycle = true
	var latest *mvcc.Garbage
	hold, rows, rowsAfresh := c.tick(1), 0, 0
	count := func(at proto.Timestamp) (got, want mvcc.GarbageBytes) {
		count := mvcc.Count{At: safepoint.Uniform(at), After: safepoint.Uniform(hold), Visited: func(int) error { return nil }}
		afresh, err := count.Run(c.store.NewView(), c.state(0))
		must(t, err)
		count.Before = latest
		latest, err = count.Run(c.store.NewView(), c.state(0))
		must(t, err)
		rows, rowsAfresh = rows+latest.Rows, rowsAfresh+afresh.Rows
		return latest.ByTenant[testTenant], afresh.ByTenant[testTenant]
	}
	for round := range uint64(100) {
		at := c.tick(1000)
		for i := range 20 {
			mustPut(t, c, put(fmt.Sprint(i%3), "value"))
		}
		done, err := c.append(records("s", 2))
		must(t, err)
		for _, req := range []mvcc.Request{
			{Message: &vipkvpb.DeleteRequest{Key: fmt.Append(nil, round%3)}},
			{Message: &vipkvpb.ReplaceRequest{Stream: []byte("s"), Seq: done.LastSeq, IfVersion: done.Version}},
			{Message: &vipkvpb.TruncateRequest{Stream: []byte("s"), BeforeSeq: round + 1}},
		} {
			_, err := c.do(&req)
			must(t, err)
		}
		if got, want := count(at); got != want {
			t.Fatalf("round %d: %+v, want %+v", round, got, want)
		}
	}
	if rows > rowsAfresh/3 { // this store skips no rows by their timestamps
		t.Errorf("the counts have read %d rows, and %d when they started afresh", rows, rowsAfresh)
	}
	mustPut(t, c, &vipkvpb.PutRequest{Key: []byte("large"), Value: make([]byte, 50_000), TtlMs: 1000})
	count(c.tick(1))
	if got, want := count(c.tick(2000)); got != want {
		t.Errorf("after a large value has expired: %+v, want %+v", got, want)
	}
	c.walkAll(t, mvcc.NewWalk(c.now))
	if got, want := count(c.tick(1)); got != want {
		t.Errorf("after a collection: %+v, want %+v", got, want)
	}
}
