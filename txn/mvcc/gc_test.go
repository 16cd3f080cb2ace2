package mvcc_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// testWindow of request ids, and how long the versions that hold them stay.
var testWindow = reqid.Window{AgeMillis: 1000, AheadMillis: 50}

const testHistory = 1100

// state returns the RangeState that replication would keep for range n.
func (c *cluster) state(n int) *internalpb.RangeState {
	start, end := c.span(n)
	return &internalpb.RangeState{
		Desc: &internalpb.Descriptor{Start: start, End: end}, Bytes: c.bytes[n], Past: c.past[string(start)],
	}
}

// collect runs at most the given number of steps of a walk on range n and reports whether the walk is done.
func (c *cluster) collect(n int, w *mvcc.Walk, steps int) (done bool, err error) {
	for range steps {
		state := c.state(n)
		cmd, done, err := w.Step(c.store.NewView(), state)
		if err != nil {
			return false, err
		}
		if cmd != nil {
			batch, err := storage.Decode(cmd.Batch)
			if err != nil {
				return false, err
			}
			if err := c.apply(n, &mvcc.Result{Batch: &batch, DeltaBytes: cmd.DeltaBytes}); err != nil {
				return false, err
			}
			c.past[string(state.Desc.Start)] = cmd.Past
		}
		if done {
			return true, nil
		}
	}
	return false, nil
}

// versions lists the engine's versions of the plain keys of range n, by key, newest first.
func (c *cluster) versions(n int) map[string][]proto.Timestamp {
	start, end := c.span(n)
	lower, upper := keys.DataSpan(start, end)
	found := map[string][]proto.Timestamp{}
	c.store.Each(func(k, _ []byte) {
		if keys.Compare(k, lower) < 0 || keys.Compare(k, upper) >= 0 {
			return
		}
		if key, ts, err := keys.ParseData(k); err == nil && ts != 0 {
			found[string(key)] = append(found[string(key)], ts)
		}
	})
	return found
}

// collect collects garbage in all ranges, sometimes only in part. The model does not change, since reads at or above
// the safe point must return the same as before.
func (p *plainRun) collect(t *rapid.T) {
	safe := proto.MakeTimestamp(p.c.now.Physical()-testHistory-int64(rapid.IntRange(0, 100).Draw(t, "ago")), 0)
	for n := range p.c.bytes {
		before := p.c.safePoint(n)
		w := mvcc.NewWalk(safe)
		w.LimitStep(rapid.IntRange(1, 5).Draw(t, "versions"))
		done, err := p.c.collect(n, w, rapid.SampledFrom([]int{1, 3, 10_000}).Draw(t, "steps"))
		if err != nil {
			t.Fatal(err)
		}
		if done && safe > before {
			p.checkCollected(t, n, safe)
		}
		if now := p.c.safePoint(n); now < before {
			t.Fatalf("the safe point went from %s to %s", before, now)
		}
	}
	p.reads = slices.DeleteFunc(p.reads, func(ts proto.Timestamp) bool { return ts <= safe })
	p.checkRefused(t)
}

// checkCollected checks that each key has at most one version up to the safe point, and that this version is not a
// tombstone.
func (p *plainRun) checkCollected(t *rapid.T, n int, safe proto.Timestamp) {
	for key, versions := range p.c.versions(n) {
		old := slices.DeleteFunc(versions, func(ts proto.Timestamp) bool { return ts > safe })
		user := key[len(keys.Plain(testTenant, nil)):]
		if v, _ := p.m.at(user, safe); len(old) > 1 || len(old) == 1 && v.deleted {
			t.Fatalf("%q has versions %v up to the safe point %s", user, old, safe)
		}
	}
}

// checkRefused checks that every kind of read at a timestamp is refused below the safe point.
func (p *plainRun) checkRefused(t *rapid.T) {
	for n := range p.c.bytes {
		at := p.c.safePoint(n)
		start, _ := p.c.span(n)
		if at == 0 || len(start) == 0 {
			continue
		}
		user := start[len(keys.Plain(testTenant, nil)):]
		for _, req := range []*mvcc.Request{
			{Message: &vipkvpb.GetRequest{Key: user, At: uint64(at - 1)}},
			{Message: &vipkvpb.BatchGetRequest{Keys: [][]byte{user}}},
			{Message: &vipkvpb.ScanRequest{Start: user}},
		} {
			req.Tenant = testTenant
			var refused *rpcerr.BelowSafePointError
			if _, err := p.c.eval(n, at-1, req); !errors.As(err, &refused) || refused.SafePoint != uint64(at) {
				t.Fatalf("%v just below the safe point %s: %v", req, at, err)
			}
		}
	}
}

// maybeForgotten reports whether a request id may be refused as too old.
func (p *plainRun) maybeForgotten(req *vipkvpb.CommitRequest) bool {
	n := p.c.find(mvcc.Route{Key: keys.Plain(testTenant, req.Mutations[0].Key)})
	at := issued(req.RequestId)
	return at < p.c.now.Physical()-testWindow.AgeMillis || at-testWindow.AheadMillis <= p.c.safePoint(n).Physical()
}

func mustPut(t *testing.T, c *cluster, r *vipkvpb.PutRequest) proto.Timestamp {
	t.Helper()
	resp, err := c.put(r)
	must(t, err)
	return proto.Timestamp(resp.Version)
}

// collectAll walks over range 0 with the safe point now.
func collectAll(t *testing.T, c *cluster) {
	t.Helper()
	if done, err := c.collect(0, mvcc.NewWalk(c.tick(1)), 1000); err != nil || !done {
		t.Fatalf("done: %v, %v", done, err)
	}
}

// Garbage collection of a key with more versions than a step visits begins with the oldest ones and uses few deletes.
func TestDeepPileGoesByRangeDeletes(t *testing.T) {
	c := newCluster()
	for i := range 1000 {
		mustPut(t, c, put("hot", fmt.Sprint(i)))
	}
	last, err := c.delete(&vipkvpb.DeleteRequest{Key: []byte("hot")})
	must(t, err)
	w := mvcc.NewWalk(c.tick(1))
	w.LimitStep(100)
	key := keys.Plain(testTenant, []byte("hot"))
	for steps := 1; ; steps++ {
		cmd, _, err := w.Step(c.store.NewView(), c.state(0))
		must(t, err)
		batch, err := storage.Decode(cmd.GetBatch())
		must(t, err)
		if len(slices.Collect(batch.Ops)) > 1 || batch.SizeBytes() > 200 {
			t.Fatalf("step %d writes %d deletes, %d bytes", steps, len(slices.Collect(batch.Ops)), batch.SizeBytes())
		}
		before := c.versions(0)[string(key)]
		must(t, c.apply(0, &mvcc.Result{Batch: &batch, DeltaBytes: cmd.GetDeltaBytes()}))
		after := c.versions(0)[string(key)]
		if len(after) == 0 {
			if steps < 10 || steps > 14 {
				t.Fatalf("1001 versions went in %d steps of 100", steps)
			}
			return
		}
		if uint64(after[0]) != last.Version || !slices.Equal(after, before[:len(after)]) || len(after) == len(before) {
			t.Fatalf("step %d left %d of %d versions, the newest is %s", steps, len(after), len(before), after[0])
		}
	}
}

func TestStepReadsABoundedNumberOfBytes(t *testing.T) {
	c := newCluster()
	value := string(make([]byte, mvcc.MaxValueBytes))
	for i := range 30 {
		mustPut(t, c, put(fmt.Sprint("key", i%3), value))
	}
	w := mvcc.NewWalk(c.tick(1))
	for done := false; !done; {
		before := c.bytes[0]
		var err error
		if done, err = c.collect(0, w, 1); err != nil {
			t.Fatal(err)
		}
		if removed := before - c.bytes[0]; removed > 6<<20 {
			t.Fatalf("a step removed %d bytes", removed)
		}
	}
	if c.bytes[0] > 4<<20 {
		t.Fatalf("%d bytes are left of 3 values", c.bytes[0])
	}
}

// A walk that finds no garbage adds no log entry, and streams are left alone.
func TestWalkWithoutGarbageWritesNothing(t *testing.T) {
	c := newCluster()
	mustPut(t, c, put("a", "1"))
	for range 3 {
		_, err := c.append(&vipkvpb.AppendRequest{Stream: []byte("s"), Records: []*vipkvpb.Record{{Body: []byte("x")}}})
		must(t, err)
	}
	cmd, done, err := mvcc.NewWalk(c.tick(1)).Step(c.store.NewView(), c.state(0))
	if err != nil || !done || cmd != nil {
		t.Fatalf("%v, %v, %v", cmd, done, err)
	}
}

// Expired values are collected only when there are enough of them; then the walk scans the whole range.
func TestExpiredValuesGoWhenTheyAreMany(t *testing.T) {
	c := newCluster()
	for i := range 100 {
		r := put(fmt.Sprintf("session%02d", i), "value")
		if i%4 == 0 {
			r.TtlMs = 60_000
		}
		mustPut(t, c, r)
	}
	collectAll(t, c)
	count := func() int { return len(c.versions(0)) }
	if past := c.past[""]; count() != 100 || len(past.GetExpiring()) == 0 {
		t.Fatalf("%d keys, %v", count(), past)
	}
	c.tick(50_000)
	collectAll(t, c)
	if count() != 100 {
		t.Fatalf("%d keys are left before the others expire", count())
	}
	c.tick(20_000)
	collectAll(t, c)
	if past := c.past[""]; count() != 75 || len(past.GetExpiring()) != 0 {
		t.Fatalf("%d keys are left, %v", count(), past)
	}
}

func TestExpiringIsBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x []*internalpb.Expiring
		sum := uint64(0)
		now := int64(baseMillis)
		for range rapid.IntRange(1, 60).Draw(t, "values") {
			left := rapid.Int64Range(1, 1<<40).Draw(t, "left")
			size := uint64(rapid.IntRange(1, 1000).Draw(t, "size"))
			before := len(x)
			x = mvcc.AddExpiring(x, now+left, now, size)
			sum += size
			if before == 0 && (int64(x[0].UntilMs) < now+left || int64(x[0].UntilMs) > now+left+left/8+1) {
				t.Fatalf("a value that expires in %d ms is counted for %d ms", left, int64(x[0].UntilMs)-now)
			}
		}
		total := uint64(0)
		for i, e := range x {
			total += e.Bytes
			if i > 0 && e.UntilMs <= x[i-1].UntilMs {
				t.Fatalf("not sorted: %v", x)
			}
		}
		if total != sum || len(x) > 16 {
			t.Fatalf("%d bytes of %d in %d entries", total, sum, len(x))
		}
	})
}

// The mark of a committed transaction must stay while the transaction may have intents.
func TestMarksOfOpenTransactionsAreKept(t *testing.T) {
	c := newCluster()
	open, ended, aborted := c.transaction(t), c.transaction(t), c.transaction(t)
	aborted.abort("a")
	for _, x := range []transaction{open, ended} {
		x.commit(x.lock("a", "by a transaction"), "a")
	}
	ended.forget()
	mustPut(t, c, put("a", "newer"))
	before := c.store.Bytes(nil, nil)
	collectAll(t, c)
	if collected := c.state(0).Past.GetCollected(); collected >= uint64(open.start) {
		t.Errorf("collected up to %d: the next walk may skip the mark of %d", collected, open.start)
	}
	if got := open.check("a"); got.Committed == 0 {
		t.Errorf("the open transaction is forgotten: %v", got)
	}
	for _, x := range []transaction{ended, aborted} {
		if late, err := x.prewrite("a", "late"); err != nil || !late.Aborted {
			t.Errorf("a prewrite below the safe point: %v, %v", late, err)
		}
	}
	open.forget()
	collectAll(t, c)
	if after := c.store.Bytes(nil, nil); after >= before || len(c.versions(0)) != 1 {
		t.Errorf("%d bytes, before %d; versions %v", after, before, c.versions(0))
	}
}

// A page's resume token carries the scan's timestamp, which may be below the safe point by the time of the next page.
func TestScanThatGoesOnTooLateIsRefused(t *testing.T) {
	c := newCluster()
	for _, key := range []string{"a", "b", "b"} {
		mustPut(t, c, put(key, "value"))
	}
	first, err := c.scan(&vipkvpb.ScanRequest{Limit: 1})
	if err != nil || len(first.ResumeToken) == 0 {
		t.Fatalf("%v, %v", first, err)
	}
	next := &vipkvpb.ScanRequest{ResumeToken: first.ResumeToken}
	if page, err := c.scan(next); err != nil || len(page.Items) != 1 {
		t.Fatalf("%v, %v", page, err)
	}
	collectAll(t, c)
	if page, err := c.scan(next); !isA[*rpcerr.BelowSafePointError](err) {
		t.Fatalf("%v, %v", page, err)
	}
}
