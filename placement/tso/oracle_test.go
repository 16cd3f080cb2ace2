package tso

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/starts"
	"github.com/vipkv/vipkv/proto/wait"
)

// memSaver keeps the bound in memory, fenced by term.
type memSaver struct {
	mu    sync.Mutex
	term  uint64
	rec   record
	saves int
	gate  chan struct{} // if set, a save waits for it after it took effect
	fail  error

	members []proto.NodeID
	leadMs  int64
	sinceMs int64
	starts  starts.List
}

var errNotLeader = errors.New("not leader")

func (m *memSaver) LoadBound(_ context.Context, term uint64) (Bound, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if term < m.term {
		return Bound{}, errNotLeader
	}
	m.term, m.rec.term = term, term
	return Bound{uint64(m.rec.bound), m.members, m.leadMs, m.sinceMs, m.starts}, nil
}

func (m *memSaver) SaveBound(_ context.Context, term uint64, b Bound, at proto.Timestamp) error {
	m.mu.Lock()
	if term != m.term {
		m.mu.Unlock()
		return errNotLeader
	}
	if err := m.fail; err != nil {
		m.mu.Unlock()
		return err
	}
	m.saves++
	m.rec.apply(PendingSave{Term: term, BoundMs: int64(b.Ms), Version: at})
	m.members, m.leadMs, m.sinceMs, m.starts = b.Members, b.LeadMs, b.LeadSinceMs, b.Starts
	gate := m.gate
	m.mu.Unlock()
	if gate != nil {
		<-gate
	}
	return nil
}

// testConfig configures the only node of a cluster. Its clock is correct.
func testConfig(leading func(uint64) bool) Config {
	cfg := DefaultConfig()
	cfg.MonotonicMs = func() int64 { return time.Now().UnixMilli() }
	cfg.Self = func() Reading { return Reading{Node: 1, WallMs: time.Now().UnixMilli()} }
	cfg.Members = func() []proto.NodeID { return []proto.NodeID{1} }
	cfg.Confirm = func(_ context.Context, _ proto.RangeID, term uint64) error {
		if !leading(term) {
			return errNotLeader
		}
		return nil
	}
	return cfg
}

func newOracle(t *testing.T, s Saver, leading func(uint64) bool) *Oracle {
	t.Helper()
	cfg := testConfig(leading)
	o, err := New(cfg, s)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// pass waits until d has passed on the bubble's clock.
func pass(d time.Duration) { <-time.After(d) }

func always(uint64) bool { return true }

// runIn runs run in a goroutine until stop is called.
func runIn(ctx context.Context, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { _ = run(ctx) })
	return func() { cancel(); wg.Wait() }
}

func TestConcurrentCallersAcrossLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saver := &memSaver{}
		var leader atomic.Uint64
		oracles := [2]*Oracle{}
		for i := range oracles {
			oracles[i] = newOracle(t, saver, func(term uint64) bool { return term == leader.Load() })
			defer runIn(t.Context(), oracles[i].Run)()
		}
		var floor atomic.Uint64 // the greatest timestamp received so far
		var all [8][]proto.Timestamp
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range all {
			wg.Go(func() {
				for n := uint32(1); ctx.Err() == nil; n++ {
					before := floor.Load()
					count := n%50 + 1
					first, err := oracles[int(n)%2].Timestamps(ctx, count)
					if err != nil {
						pass(time.Millisecond)
						continue
					}
					if uint64(first) <= before {
						t.Errorf("%v is not above %v, received before the call", first, before)
					}
					last := first + proto.Timestamp(count) - 1
					for cur := floor.Load(); cur < uint64(last) && !floor.CompareAndSwap(cur, uint64(last)); {
						cur = floor.Load()
					}
					all[i] = append(all[i], first, last)
					pass(time.Duration(i+1) * 300 * time.Microsecond)
				}
			})
		}
		for term := uint64(1); term <= 6; term++ {
			leader.Store(term)
			o := oracles[term%2]
			if err := o.Start(t.Context(), term); err != nil {
				t.Errorf("term %d: %v", term, err)
			}
			pass(4 * time.Second)
			if term%2 == 0 { // otherwise the old leader does not notice that it lost
				o.Stop(term)
			}
		}
		cancel()
		wg.Wait()
		var blocks [][2]proto.Timestamp
		for _, a := range all {
			for i := 0; i < len(a); i += 2 {
				blocks = append(blocks, [2]proto.Timestamp{a[i], a[i+1]})
			}
		}
		slices.SortFunc(blocks, func(a, b [2]proto.Timestamp) int { return int(int64(a[0]) - int64(b[0])) })
		for i := 1; i < len(blocks); i++ {
			if blocks[i][0] <= blocks[i-1][1] {
				t.Fatalf("blocks overlap: %v %v", blocks[i-1], blocks[i])
			}
		}
		if len(blocks) < 1000 {
			t.Fatalf("only %d blocks: the test did not exercise the oracle", len(blocks))
		}
	})
}

func TestLossOfLeadershipBetweenTakingAndHandingOut(t *testing.T) {
	o := newOracle(t, &memSaver{}, func(uint64) bool { return false })
	if err := o.Start(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if ts, err := o.Timestamps(t.Context(), 1); !errors.Is(err, errNotLeader) {
		t.Fatalf("handed out %v, %v by a node that lost its lease meanwhile", ts, err)
	}
}

// A node that confirms its leadership first could be paused before it takes the timestamps, and replaced meanwhile.
func TestTimestampsAreTakenBeforeLeadershipIsConfirmed(t *testing.T) {
	var o *Oracle
	var during proto.Timestamp // taken by another call during the confirmation of the first one
	o = newOracle(t, &memSaver{}, func(uint64) bool {
		if during == 0 {
			during = 1
			var err error
			if during, err = o.Timestamps(t.Context(), 1); err != nil {
				t.Error(err)
			}
		}
		return true
	})
	if err := o.Start(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if first, err := o.Timestamps(t.Context(), 1); err != nil || first >= during {
		t.Fatalf("got %v, %v; a call during its confirmation got %v", first, err, during)
	}
}

func TestAFirstSaveOfAnOldTermDoesNotStartANewerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saver := &memSaver{gate: make(chan struct{})}
		o := newOracle(t, saver, always)
		done := make(chan error, 1)
		go func() { done <- o.Start(t.Context(), 1) }()
		synctest.Wait() // its save has taken effect and hangs
		o.Stop(1)
		close(saver.gate)
		if err := <-done; !errors.Is(err, ErrSuperseded) {
			t.Fatalf("start: %v", err)
		}
		if _, ok := o.Serving(); ok {
			t.Fatal("serves after it was stopped")
		}
	})
}

func TestWaitersAreBoundedAndFailWhenStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saver := &memSaver{}
		cfg := testConfig(always)
		cfg.WindowMs, cfg.ExtendEvery, cfg.WaitersMax = 10, time.Millisecond, 3
		cfg.MonotonicMs = func() int64 { return 1000 }
		o, err := New(cfg, saver)
		if err != nil {
			t.Fatal(err)
		}
		if err := o.Start(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for range 9 { // all below the bound
			if _, err := o.Timestamps(t.Context(), CountMax); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := o.Timestamps(t.Context(), 1); err != nil { // the last timestamp below the bound
			t.Fatal(err)
		}
		errs := make(chan error, 3)
		for range 3 {
			go func() { _, err := o.Timestamps(t.Context(), 1); errs <- err }()
		}
		synctest.Wait()
		var throttled *rpcerr.ThrottledError
		if _, err := o.Timestamps(t.Context(), 1); !errors.As(err, &throttled) {
			t.Fatalf("the fourth waiter: %v", err)
		}
		saver.fail = errors.New("no quorum")
		defer runIn(t.Context(), o.Run)()
		pass(20 * time.Millisecond) // saves fail, waiters wait
		synctest.Wait()
		if len(errs) != 0 {
			t.Fatalf("a waiter returned: %v", <-errs)
		}
		saver.mu.Lock()
		saver.fail = nil
		saver.mu.Unlock()
		for range 3 {
			if err := <-errs; err != nil {
				t.Fatalf("waiter: %v", err)
			}
		}
	})
}

func TestBoundIsExtendedAheadOfNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		saver := &memSaver{}
		o := newOracle(t, saver, always)
		defer runIn(t.Context(), o.Run)()
		if err := o.Start(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for range 200 {
			pass(100 * time.Millisecond)
			ts, err := o.Timestamps(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			if lag := time.Now().UnixMilli() - ts.Physical(); lag != 0 {
				t.Fatalf("timestamps are %d ms behind the clock", lag)
			}
		}
		if saver.saves < 10 || saver.saves > 18 { // 20 s, one about every 1.5 s
			t.Fatalf("%d saves in 20 s", saver.saves)
		}
	})
}

// After a full stop of a day, a write that waited for the cluster must get a timestamp of today: with yesterday's its
// request id would be refused. Nodes report their clocks while they look for the placement driver.
func TestFirstTimestampAfterAFullStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		today := time.Now().UnixMilli()
		yesterday := today - 24*3600*1000
		for _, c := range []struct {
			heard []proto.NodeID
			want  int64
		}{{nil, yesterday}, {[]proto.NodeID{2}, today}, {[]proto.NodeID{9}, yesterday}} {
			saver := &memSaver{rec: record{bound: yesterday}, members: []proto.NodeID{1, 2, 3}}
			o := newOracle(t, saver, always)
			for _, node := range c.heard {
				o.AddReading(Reading{Node: node, WallMs: today})
			}
			if err := o.Start(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			first, err := o.Timestamps(t.Context(), 1)
			_, certain, _ := o.Time()
			if err != nil || first.Physical()-c.want > 1 || first.Physical() < c.want || certain != (c.want == today) {
				t.Errorf("heard %v: %d, certain %v, %v; want %d", c.heard, first.Physical(), certain, err, c.want)
			}
		}
	})
}

// The members were saved with the next bound only. After a full stop soon after nodes had joined, the first node's wrong
// clock then decided alone.
func TestNewMembersAreSavedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var joined atomic.Bool
		saver, cfg := &memSaver{}, testConfig(always)
		cfg.Members = func() []proto.NodeID {
			if joined.Load() {
				return []proto.NodeID{1, 2, 3}
			}
			return []proto.NodeID{1}
		}
		o, err := New(cfg, saver)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(runIn(t.Context(), o.Run))
		if err := o.Start(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		joined.Store(true)
		pass(2 * cfg.ExtendEvery)
		synctest.Wait()
		saver.mu.Lock()
		defer saver.mu.Unlock()
		if len(saver.members) != 3 {
			t.Errorf("saved members %v", saver.members)
		}
	})
}

// A join that ended before the save would leave a moment in which a full stop forgets the new clock.
func TestAJoinWaitsUntilItsClockCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var members atomic.Pointer[[]proto.NodeID]
		members.Store(new([]proto.NodeID))
		saver, cfg := &memSaver{}, testConfig(always)
		cfg.Members = func() []proto.NodeID { return *members.Load() }
		o, err := New(cfg, saver)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(runIn(t.Context(), o.Run))
		if err := o.Start(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		expect := func(when string, node proto.NodeID, saveErr, want error) {
			t.Helper()
			saver.mu.Lock()
			saver.fail = saveErr
			saver.mu.Unlock()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := o.AwaitMember(ctx, node); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", when, err, want)
			}
		}
		expect("without a driver", 2, errNotLeader, ErrNotServing)
		members.Store(&[]proto.NodeID{1, 2})
		expect("while saves fail", 2, errNotLeader, context.DeadlineExceeded)
		expect("a saved member", 1, errNotLeader, nil)
		expect("a lost member", 3, errNotLeader, nil)
		expect("once a save succeeds", 2, nil, nil)
		if b, err := saver.LoadBound(t.Context(), 1); err != nil || !slices.Contains(b.Members, 2) {
			t.Errorf("saved members %v, %v", b.Members, err)
		}
		o.Stop(1)
		members.Store(&[]proto.NodeID{1, 2, 4})
		expect("after the oracle has stopped", 4, nil, ErrNotServing)
	})
}

// After an operator's order, an oracle that never received it continues from the corrected time.
func TestCorrectedTimeOutlivesTheOracle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hour = 3600 * 1000
		saver, behind := &memSaver{}, time.Now().UnixMilli()-hour
		cfg := testConfig(always)
		cfg.Members = func() []proto.NodeID { return []proto.NodeID{1, 2, 3} }
		cfg.Self = func() Reading { return Reading{Node: 1, WallMs: behind + hour, ClusterMs: behind} }
		start := func(term uint64) *Oracle {
			o, err := New(cfg, saver)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(runIn(t.Context(), o.Run))
			if err := o.Start(t.Context(), term); err != nil {
				t.Fatal(err)
			}
			return o
		}
		saver.rec.bound = behind
		o := start(1)
		if c, err := o.Correct(t.Context()); !errors.Is(err, ErrFewClocks) {
			t.Fatalf("one clock of three: %+v, %v", c, err)
		}
		o.AddReading(Reading{Node: 3, WallMs: behind + hour})
		if c, err := o.Correct(t.Context()); err != nil || c != (Correction{FromMs: behind, ToMs: behind + hour}) {
			t.Fatalf("an hour behind: %+v, %v", c, err)
		}
		if first, err := start(2).Timestamps(t.Context(), 1); err != nil || first.Physical() < behind+hour {
			t.Fatalf("the next oracle: %v, %v", first.Physical()-behind, err)
		}
	})
}

func TestBatcherSharesCallsAndNeverAnswersLateComers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var issued atomic.Uint64
		var calls, inFlight atomic.Int64
		fetch := func(_ context.Context, n uint32) (proto.Timestamp, error) {
			calls.Add(1)
			if inFlight.Add(1) > 2 {
				t.Error("more calls at once than allowed")
			}
			defer inFlight.Add(-1)
			first := issued.Add(uint64(n)) - uint64(n) + 1 // decided when the call arrives
			pass(time.Millisecond)
			return proto.Timestamp(first), nil
		}
		b, err := NewBatcher(DefaultBatcherConfig())
		if err != nil {
			t.Fatal(err)
		}
		defer runIn(t.Context(), func(ctx context.Context) error { return b.Run(ctx, fetch) })()
		var received sync.Map
		var wg sync.WaitGroup
		for i := range 64 {
			wg.Go(func() {
				for range 50 {
					before := issued.Load()
					ts, err := b.Timestamps(t.Context(), 1)
					if err != nil {
						t.Error(err)
						return
					}
					if uint64(ts) <= before {
						t.Errorf("%d was issued before the request came (%d)", ts, before)
					}
					if _, dup := received.LoadOrStore(ts, i); dup {
						t.Errorf("%d was handed out twice", ts)
					}
					pass(time.Duration(i%7) * 100 * time.Microsecond)
				}
			})
		}
		wg.Wait()
		if n := calls.Load(); n > 64*50/4 {
			t.Errorf("%d calls for %d requests", n, 64*50)
		}
	})
}

func TestBatcherErrorsAndBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := DefaultBatcherConfig()
		cfg.QueueMax, cfg.CallsMax = 2, 1
		fail := errors.New("no leader")
		fetch := func(context.Context, uint32) (proto.Timestamp, error) { return 0, fail }
		b, err := NewBatcher(cfg)
		if err != nil {
			t.Fatal(err)
		}
		errs := make(chan error, 2)
		for range 2 {
			go func() { _, err := b.Timestamps(t.Context(), 1); errs <- err }()
		}
		synctest.Wait()
		var throttled *rpcerr.ThrottledError
		if _, err := b.Timestamps(t.Context(), 1); !errors.As(err, &throttled) {
			t.Fatalf("the third of a queue of two: %v", err)
		}
		stop := runIn(t.Context(), func(ctx context.Context) error { return b.Run(ctx, fetch) })
		for range 2 {
			if err := <-errs; !errors.Is(err, fail) {
				t.Fatalf("waiter: %v", err)
			}
		}
		stop()
		if _, err := b.Timestamps(t.Context(), 1); !errors.Is(err, wait.ErrStopping) {
			t.Fatalf("after the end: %v", err)
		}
	})
}

// When the batcher stops while a call is in flight, its requests get wait.ErrStopping like the waiting ones, not a
// context error.
func TestBatcherEndsWithACallUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fetch := func(ctx context.Context, _ uint32) (proto.Timestamp, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		}
		b, err := NewBatcher(DefaultBatcherConfig())
		if err != nil {
			t.Fatal(err)
		}
		stop := runIn(t.Context(), func(ctx context.Context) error { return b.Run(ctx, fetch) })
		answer := make(chan error, 1)
		go func() { _, err := b.Timestamps(t.Context(), 1); answer <- err }()
		synctest.Wait()
		stop()
		if err := <-answer; !errors.Is(err, wait.ErrStopping) {
			t.Fatal(err)
		}
	})
}

// A save of an old incarnation ends after a new incarnation has saved other members (I4).
func TestLateSaveDoesNotChangeTheSavedMembers(t *testing.T) {
	for _, first := range []bool{true, false} { // whether it is the old incarnation's first save
		synctest.Test(t, func(t *testing.T) {
			saver, gate := &memSaver{}, make(chan struct{})
			o := newOracle(t, saver, always)
			save := func() { _ = o.Start(t.Context(), 1) }
			if !first {
				save()
				pass(DefaultWindowMs * time.Millisecond)
				save = func() { _ = o.extend(t.Context()) }
			}
			saver.gate = gate
			go save()
			synctest.Wait()
			want := []proto.NodeID{1, 2, 3}
			saver.gate, saver.members = nil, want // saved by the leader of term 2
			err := o.Start(t.Context(), 3)
			close(gate)
			synctest.Wait()
			if err != nil || !slices.Equal(o.mu.savedMembers, want) {
				t.Errorf("first save %v: members %v, %v", first, o.mu.savedMembers, err)
			}
		})
	}
}
