package coordinator_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

const tenant = proto.TenantID(7)

// clock is an oracle that follows the time of the test's bubble.
type clock struct {
	sync.Mutex
	last proto.Timestamp
}

func (c *clock) Timestamps(_ context.Context, count int) (first proto.Timestamp, err error) {
	c.Lock()
	defer c.Unlock()
	first = max(c.last+1, proto.MakeTimestamp(time.Now().UnixMilli(), 0))
	c.last = first + proto.Timestamp(count) - 1
	return first, nil
}

// world is a store whose ranges begin at the keys "", "b" and "c".
type world struct {
	t      *testing.T
	clock  clock
	engine *txntest.Engine
	counting
	exec  *txn.Executor
	whole *coordinator.Coordinator // never fails

	pushDelay time.Duration // of each push
}

func newWorld(t *testing.T) *world { return newWorldAt(t, version.First) }

func newWorldAt(t *testing.T, v version.Version, adjust ...func(*txn.Config)) *world {
	w := &world{t: t, engine: txntest.NewEngine(nil)}
	w.split("b")
	w.split("c")
	cfg := txn.DefaultConfig()
	cfg.ClusterVersion = version.Fixed(v)
	w.counting.Engine = w.engine
	cfg.Engine, cfg.Oracle, cfg.Draw = &w.counting, &w.clock, func([]byte) {}
	cfg.SealerFor = func(context.Context, proto.TenantID) (mvcc.Sealer, error) { return txntest.Sealer{}, nil }
	cfg.Recover = func(ctx context.Context, id proto.TenantID, met *mvcc.LockedError) {
		w.whole.Recover(ctx, id, met)
	}
	w.whole = w.coordinator(w)
	cfg.Push = func(ctx context.Context, id proto.TenantID, met *mvcc.LockedError, at proto.Timestamp) bool {
		time.Sleep(w.pushDelay)
		return w.whole.Push(ctx, id, met, at)
	}
	for _, f := range adjust {
		f(&cfg)
	}
	w.exec = txn.NewExecutor(cfg)
	return w
}

func (w *world) coordinator(r coordinator.Ranges) *coordinator.Coordinator {
	cfg := coordinator.DefaultConfig()
	cfg.Ranges, cfg.Oracle = r, &w.clock
	c := coordinator.New(cfg)
	w.t.Cleanup(c.Drain)
	return c
}

func (w *world) split(key string) {
	at := keys.Plain(tenant, []byte(key))
	w.engine.Split(proto.RangeID(w.engine.RangeOf(at).RangeId), at)
}

// Range implements coordinator.Ranges.
func (w *world) Range(_ context.Context, key []byte) (*internalpb.Descriptor, error) {
	return w.engine.RangeOf(key), nil
}

// Send implements coordinator.Ranges.
func (w *world) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	d := w.engine.RangeOf(cmd.Route.Key)
	for _, s := range cmd.Spans {
		if cmd.OneRange && w.engine.RangeOf(s.Start) != d {
			return nil, mvcc.ErrMultiRange
		}
	}
	routed := *cmd
	routed.Range, routed.Epoch = proto.RangeID(d.RangeId), d.Epoch.Version
	resp, err := w.exec.Execute(ctx, &routed)
	var stale *rpcerr.StaleEpochError
	if errors.As(err, &stale) { // the range was split meanwhile
		return w.Send(ctx, cmd)
	}
	return resp, err
}

// read returns the newest value of a key; "" if there is none.
func (w *world) read(key string) string {
	w.t.Helper()
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: &vipkvpb.GetRequest{Key: []byte(key)}})
	if err != nil {
		w.t.Fatal(err)
	}
	resp, err := w.Send(w.t.Context(), cmd)
	if err != nil {
		w.t.Fatalf("read %s: %v", key, err)
	}
	return string(mvcc.AnswerOf[*vipkvpb.GetResponse](resp).Value)
}

func (w *world) readAll() string { return w.read("a") + w.read("b") + w.read("c") }

// checkClean checks that no intents are left, and the sizes of the ranges.
func (w *world) checkClean() {
	w.t.Helper()
	w.whole.Drain()
	w.exec.Drain()
	view := w.engine.Store().NewView()
	defer view.Close()
	lower, upper := keys.DataSpan(nil, nil)
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		w.t.Fatal(err)
	}
	defer it.Close()
	counted := int64(0)
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		counted += int64(len(k) + len(v))
		if _, ts, err := keys.ParseData(k); err != nil || ts == 0 {
			w.t.Errorf("an intent is left at %x: %v", k, err)
		}
	}
	sum, d := int64(0), w.engine.RangeOf(nil)
	for ; len(d.End) > 0; d = w.engine.RangeOf(d.End) {
		sum += w.engine.Bytes(proto.RangeID(d.RangeId))
	}
	sum += w.engine.Bytes(proto.RangeID(d.RangeId))
	if sum != counted {
		w.t.Errorf("%d bytes by deltas, %d by counting", sum, counted)
	}
}

func requestID(n uint64) *vipkvpb.RequestId {
	var random [reqid.Length]byte
	binary.BigEndian.PutUint64(random[8:], n)
	id := reqid.New(time.Now().UnixMilli(), random)
	return &vipkvpb.RequestId{Id: id[:]}
}

// write returns a request that writes value to the keys, which are single letters.
func write(id uint64, letters, value string) *vipkvpb.CommitRequest {
	r := &vipkvpb.CommitRequest{RequestId: requestID(id)}
	for _, k := range strings.Split(letters, "") {
		r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: []byte(k), Value: []byte(value)})
	}
	return r
}

// given adds a condition to a request: the key must have the version.
func given(r *vipkvpb.CommitRequest, key string, version uint64) *vipkvpb.CommitRequest {
	r.Conditions = append(r.Conditions, &vipkvpb.Condition{Key: []byte(key), Version: version})
	return r
}

// checked is like given, but repeats the condition too often for lock-only intents. The request takes two rounds.
func checked(r *vipkvpb.CommitRequest, key string, version uint64) *vipkvpb.CommitRequest {
	for range 17 {
		given(r, key, version)
	}
	return r
}

func (w *world) commit(r *vipkvpb.CommitRequest) *vipkvpb.CommitResponse {
	w.t.Helper()
	resp, err := w.whole.Commit(w.t.Context(), tenant, r)
	if err != nil {
		w.t.Fatal(err)
	}
	return resp
}

func TestCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		first := w.commit(write(1, "abc", "1"))
		if got := w.readAll(); got != "111" {
			t.Fatalf("after the first commit: %q", got)
		}
		second := w.commit(given(given(write(2, "ab", "2"), "b", first.Version), "c", first.Version))
		if got := w.readAll(); got != "221" || second.Version <= first.Version {
			t.Fatalf("after the second commit: %q, versions %d and %d", got, first.Version, second.Version)
		}
		again := w.commit(given(given(write(2, "ab", "2"), "b", first.Version), "c", first.Version))
		if !again.Duplicate || again.Version != second.Version {
			t.Fatalf("the second request again: %v", again)
		}
		w.checkClean()
	})
}

func TestFailedConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		was := w.commit(write(1, "abc", "1")).Version
		for i, r := range []*vipkvpb.CommitRequest{
			given(given(write(2, "ab", "2"), "a", was), "b", 0),      // on a changed key
			given(given(write(3, "ab", "2"), "a", was), "c", 0),      // on another key
			given(given(write(4, "ab", "2"), "a", was), "d", 5),      // on a key without a value
			given(given(&vipkvpb.CommitRequest{}, "a", was), "c", 0), // without mutations
		} {
			_, err := w.whole.Commit(t.Context(), tenant, r)
			var failed *rpcerr.ConditionFailedError
			if !errors.As(err, &failed) || failed.Index != 1 {
				t.Errorf("request %d: %v", i, err)
			}
		}
		if got := w.readAll(); got != "111" {
			t.Errorf("a refused request has an effect: %q", got)
		}
		w.checkClean()
	})
}

// Each intent has a copy of the first key. A request of 1 MB made log entries of 400 MB.
func TestLongFirstKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		r := &vipkvpb.CommitRequest{RequestId: requestID(1),
			Mutations: []*vipkvpb.Mutation{{Key: bytes.Repeat([]byte("a"), mvcc.MaxKeyBytes)}}}
		for i := range 5000 {
			r.Mutations = append(r.Mutations, &vipkvpb.Mutation{Key: fmt.Appendf(nil, "b%d", i)})
		}
		_, err := w.whole.Commit(t.Context(), tenant, r)
		var large *rpcerr.TooLargeError
		if !errors.As(err, &large) {
			t.Errorf("a long first key: %v", err)
		}
		last := len(r.Mutations) - 1
		r.Mutations[0], r.Mutations[last] = r.Mutations[last], r.Mutations[0]
		w.commit(r)
		w.checkClean()
	})
}

// dying sends commands until its coordinator dies, at command number last.
type dying struct {
	*world
	answered bool // the last command is executed before the coordinator dies

	mu   sync.Mutex
	left int
	late []*mvcc.Command // sent before the death, but delivered long after it
}

var errDead = status.Error(codes.Unavailable, "the coordinator's node has failed")

func (d *dying) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	d.mu.Lock()
	d.left--
	left := d.left
	if left == 0 && !d.answered {
		d.late = append(d.late, cmd)
	}
	d.mu.Unlock()
	if left < 0 || left == 0 && !d.answered {
		return nil, errDead
	}
	resp, err := d.world.Send(ctx, cmd)
	if left == 0 {
		return nil, errDead
	}
	return resp, err
}

// TestCoordinatorDies lets the coordinator fail at each of its commands. The transaction must then change all keys or
// none, and all if the client got a success. The command that was under way arrives much later, and must change
// nothing.
func TestCoordinatorDies(t *testing.T) {
	requests := map[string]func(was uint64) *vipkvpb.CommitRequest{
		"one round":  func(was uint64) *vipkvpb.CommitRequest { return given(write(2, "bac", "2"), "a", was) },
		"a read key": func(was uint64) *vipkvpb.CommitRequest { return given(write(2, "bac", "2"), "d", 0) },
		"two rounds": func(was uint64) *vipkvpb.CommitRequest { return checked(write(2, "bac", "2"), "d", 0) },
	}
	outcomes := map[string]int{}
	for name, request := range requests {
		for _, answered := range []bool{false, true} {
			for last := 1; ; last++ {
				done := false
				t.Run(fmt.Sprintf("%s/%v/%d", name, answered, last), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w := newWorld(t)
						was := w.commit(write(1, "abc", "1")).Version
						synctest.Wait() // the first commit is settled
						d := &dying{world: w, answered: answered, left: last}
						done = w.die(d, request(was), outcomes)
					})
				})
				if done || t.Failed() {
					break
				}
			}
		}
	}
	for _, o := range []string{"told, 222", "not told, 222", "not told, 111"} {
		if outcomes[o] == 0 {
			t.Errorf("no run ended with %q: %v", o, outcomes)
		}
	}
}

// die sends a request through a dying coordinator. It returns true if the coordinator survived.
func (w *world) die(d *dying, r *vipkvpb.CommitRequest, outcomes map[string]int) bool {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	c, began := w.coordinator(d), time.Now()
	resp, err := c.Commit(ctx, tenant, r)
	c.Drain()
	got := w.readAll()
	if took := time.Since(began); took > 4*time.Second {
		w.t.Errorf("a reader waited for %s, more than the time limit and a second", took)
	}
	if got != "111" && got != "222" || err == nil && got != "222" {
		w.t.Fatalf("%q after %v, %v", got, resp, err)
	}
	told := "told, "
	if err != nil {
		told = "not told, "
	}
	outcomes[told+got]++
	for _, cmd := range d.late {
		_, _ = w.Send(w.t.Context(), cmd)
	}
	if later := w.readAll(); later != got {
		w.t.Fatalf("a late command: %q, then %q", got, later)
	}
	again := w.commit(r)
	if again.Duplicate != (got == "222") || err == nil && again.Version != resp.Version || w.readAll() != "222" {
		w.t.Fatalf("the request again: %v, first %v, %v", again, resp, err)
	}
	w.awaitUnlocked("d")
	w.checkClean()
	return d.left > 0
}

// Transactions of a failed coordinator stayed in the ranges for ever if no other command met their intents.
func TestGarbageCollectionEndsTransactions(t *testing.T) {
	for last := 1; last <= 9; last++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			dead := w.coordinator(&dying{world: w, answered: true, left: last})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, _ = dead.Commit(ctx, tenant, checked(write(1, "abc", "1"), "d", 0))
			dead.Drain()
			for range 2 { // the second one removes the marks of the ended transactions
				time.Sleep(time.Hour)
				w.collect()
				synctest.Wait()
			}
			w.checkClean()
			w.checkNoMarks()
		})
	}
}

// Deleted values stayed on the disk for ever if the coordinator failed after it had deleted them, and garbage collection
// ended the transaction.
func TestDeletedValuesOfAFailedCoordinatorAreCollected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.commit(write(1, "abc", "secret"))
		synctest.Wait() // it is settled
		deletion := write(2, "abc", "")
		for _, m := range deletion.Mutations {
			m.Delete = true
		}
		dead := w.coordinator(&dying{world: w, answered: true, left: 3}) // after the prewrites
		_, _ = dead.Commit(t.Context(), tenant, deletion)
		dead.Drain()
		for range 3 { // transactions end, values go, marks go
			time.Sleep(time.Hour)
			w.collect()
			synctest.Wait()
		}
		w.checkClean()
		if n := w.engine.Store().Bytes(nil, nil); n != 0 {
			t.Errorf("%d bytes are left of deleted values", n)
		}
	})
}

// collect removes what is older than a minute from all ranges.
func (w *world) collect() {
	safe := proto.MakeTimestamp(time.Now().Add(-time.Minute).UnixMilli(), 0)
	for d := w.engine.RangeOf(nil); ; d = w.engine.RangeOf(d.End) {
		for walk, done := mvcc.NewWalk(safe), false; !done; {
			var err error
			if done, err = w.exec.Collect(w.t.Context(), proto.RangeID(d.RangeId), walk); err != nil {
				w.t.Fatal(err)
			}
		}
		if len(d.End) == 0 {
			return
		}
	}
}

func (w *world) checkNoMarks() {
	w.t.Helper()
	view := w.engine.Store().NewView()
	defer view.Close()
	lower, upper := keys.DataSpan(nil, nil)
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		w.t.Fatal(err)
	}
	defer it.Close()
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		if key, ts, err := keys.ParseData(k); err != nil || ts > keys.NewestVersion {
			w.t.Errorf("a mark of %d bytes is left on %x: %v", len(v), key, err)
		}
	}
}

// cutOff reaches no range after it has sent a number of commands.
type cutOff struct {
	*world
	left atomic.Int32
}

func (c *cutOff) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if c.left.Add(-1) >= 0 {
		return c.world.Send(ctx, cmd)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	<-ctx.Done()
	return nil, errDead
}

// The last node of a cluster needed ten seconds and more to stop after a transaction.
func TestDrainGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		r := &cutOff{world: w}
		r.left.Store(3) // the prewrites
		c := w.coordinator(r)
		if _, err := c.Commit(t.Context(), tenant, write(1, "abc", "1")); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		c.Drain()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("Drain took %s", took)
		}
		if got := w.readAll(); got != "111" {
			t.Errorf("after Drain: %q", got)
		}
		w.checkClean()
	})
}

// deaf does not hear the answer to one of its commands.
type deaf struct {
	*world
	left  atomic.Int32  // commands up to that one
	after time.Duration // how long it waits for the answer
}

func (d *deaf) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	resp, err := d.world.Send(ctx, cmd)
	if d.left.Add(-1) == 0 {
		time.Sleep(d.after)
		return nil, errDead
	}
	return resp, err
}

// TestLostAnswers checks that a coordinator finds out that its transaction is committed when it did not hear the
// answer that says so.
func TestLostAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		request func() *vipkvpb.CommitRequest
		answer  int32
		after   time.Duration
	}{
		"others have committed it": {
			func() *vipkvpb.CommitRequest { return write(1, "abc", "1") }, 3, 4 * time.Second},
		"the commit itself": {
			func() *vipkvpb.CommitRequest { return checked(write(1, "abc", "1"), "d", 0) }, 5, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				var other sync.WaitGroup
				other.Go(func() {
					time.Sleep(time.Second)
					if got := w.readAll(); got != "111" {
						t.Errorf("others read %q", got)
					}
				})
				d := &deaf{world: w, after: c.after}
				d.left.Store(c.answer)
				resp, err := w.coordinator(d).Commit(t.Context(), tenant, c.request())
				if err != nil || resp.Duplicate || w.readAll() != "111" {
					t.Errorf("%v, %v, %q", resp, err, w.readAll())
				}
				other.Wait()
				w.checkClean()
			})
		})
	}
}

// slowPart delays the prewrites of all ranges but that of the primary key.
type slowPart struct{ *world }

func (s slowPart) Send(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
	if r, ok := cmd.Message.(*internalpb.PrewriteRequest); ok && r.Part.RequestId == nil {
		time.Sleep(time.Second)
	}
	return s.world.Send(ctx, cmd)
}

// A value may expire between the lock of its key and the commit timestamp. Then it no longer meets a condition.
func TestConditionOnExpiredValue(t *testing.T) {
	for ttl, holds := range map[int64]bool{500: false, 2500: true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			first := write(1, "ac", "1")
			first.Mutations[0].TtlMs = ttl
			was := w.commit(first).Version
			c := w.coordinator(slowPart{w})
			_, err := c.Commit(t.Context(), tenant, given(write(2, "ac", "2"), "a", was))
			var failed *rpcerr.ConditionFailedError
			if holds && err != nil || !holds && !errors.As(err, &failed) {
				t.Errorf("a value that lives for %d ms: %v", ttl, err)
			}
			c.Drain()
			w.checkClean()
		})
	}
}

// TestTransfers moves money between accounts in all ranges, while others read all accounts and ranges are split.
func TestTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		const opening = 100
		accounts := strings.Split("abcde", "")
		w.commit(write(0, "abcde", strconv.Itoa(opening)))
		var all sync.WaitGroup
		for client := range uint64(6) {
			r := rand.New(rand.NewPCG(client, 0))
			all.Go(func() {
				for n := range uint64(40) {
					from, to := r.IntN(len(accounts)), r.IntN(len(accounts)-1)
					if to >= from {
						to++
					}
					w.transfer(requestID(1000*(client+1)+n), accounts[from], accounts[to])
				}
			})
		}
		all.Go(func() {
			for range 50 {
				time.Sleep(time.Millisecond)
				if sum := w.sum(accounts); sum != opening*len(accounts) {
					t.Errorf("the accounts have %d", sum)
				}
			}
		})
		for _, key := range []string{"bb", "d", "e"} {
			time.Sleep(2 * time.Millisecond)
			w.split(key)
		}
		all.Wait()
		if sum := w.sum(accounts); sum != opening*len(accounts) {
			t.Errorf("in the end the accounts have %d", sum)
		}
		w.checkClean()
	})
}

// transfer moves 1 between two accounts. It tries again while others change them.
func (w *world) transfer(id *vipkvpb.RequestId, from, to string) {
	for {
		items := w.snapshot([]string{from, to})
		r := &vipkvpb.CommitRequest{RequestId: id}
		for i, change := range []int{-1, 1} {
			n, err := strconv.Atoi(string(items[i].Value))
			if err != nil {
				w.t.Error(err)
				return
			}
			given(r, string(items[i].Key), items[i].Version)
			r.Mutations = append(r.Mutations,
				&vipkvpb.Mutation{Key: items[i].Key, Value: []byte(strconv.Itoa(n + change))})
		}
		_, err := w.whole.Commit(w.t.Context(), tenant, r)
		var failed *rpcerr.ConditionFailedError
		if err == nil || !errors.As(err, &failed) {
			if err != nil {
				w.t.Error(err)
			}
			return
		}
	}
}

// snapshot reads keys at one timestamp.
func (w *world) snapshot(names []string) (items []*vipkvpb.Item) {
	at, _ := w.clock.Timestamps(w.t.Context(), 1)
	err := coordinator.PerRange(w.t.Context(), w, names,
		func(k string) []byte { return keys.Plain(tenant, []byte(k)) },
		func(part []string) error {
			r := &vipkvpb.BatchGetRequest{At: uint64(at)}
			for _, k := range part {
				r.Keys = append(r.Keys, []byte(k))
			}
			cmd, err := mvcc.Parse(mvcc.Request{Tenant: tenant, Message: r})
			if err != nil {
				return err
			}
			resp, err := w.Send(w.t.Context(), cmd)
			items = append(items, mvcc.AnswerOf[*vipkvpb.BatchGetResponse](resp).GetItems()...)
			return err
		})
	if err != nil || len(items) != len(names) {
		w.t.Errorf("read %v: %v, %v", names, items, err)
		return w.snapshot(names)
	}
	slices.SortFunc(items, func(a, b *vipkvpb.Item) int {
		return slices.Index(names, string(a.Key)) - slices.Index(names, string(b.Key))
	})
	return items
}

func (w *world) sum(accounts []string) (sum int) {
	for _, item := range w.snapshot(accounts) {
		n, err := strconv.Atoi(string(item.Value))
		if err != nil {
			w.t.Error(err)
		}
		sum += n
	}
	return sum
}

// When the range of the primary key refuses a request, an earlier attempt of it may still be committed. So the client
// must not hear of a condition that fails for good because of that attempt.
func TestRefusalOfThePrimaryKeyCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.commit(write(1, "abc", "1"))
		r := write(2, "cab", "2") // the primary key is "c", the last one
		_, err := w.whole.Commit(t.Context(), tenant, given(given(r, "a", 5), "c", 0))
		var failed *rpcerr.ConditionFailedError
		if !errors.As(err, &failed) || failed.Index != 1 || rpcerr.ProvesNoEffect(err, r) {
			t.Errorf("%v", err)
		}
		w.checkClean()
	})
}
