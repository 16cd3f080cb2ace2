package txn_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// diskEngine is an engine whose views call seek before each forward seek.
type diskEngine struct {
	txn.Engine
	seek func(key []byte, w storage.DiskWaiter)
}

func (e diskEngine) NewView() storage.View { return &diskView{View: e.Engine.NewView(), engine: e} }

type diskView struct {
	storage.View
	engine diskEngine
	waiter storage.DiskWaiter
}

func (v *diskView) Watch(w storage.DiskWaiter) { v.waiter = w }

func (v *diskView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	it, err := v.View.NewIter(o)
	return diskIter{it, v}, err
}

type diskIter struct {
	storage.Iter
	view *diskView
}

func (i diskIter) SeekGE(key []byte) bool {
	i.view.engine.seek(key, i.view.waiter)
	return i.Iter.SeekGE(key)
}

func (i diskIter) SeekPrefixGE(key []byte) bool {
	i.view.engine.seek(key, i.view.waiter)
	return i.Iter.SeekPrefixGE(key)
}

// coldBench has the keys that contain "cold" on a disk that answers only after release. Those with "late" take a second more.
type coldBench struct {
	pushBench
	disk    chan struct{}
	reading atomic.Int32
	onCold  func()                        // if set, it runs before a wait is reported
	hold    atomic.Pointer[chan struct{}] // proposals wait for it
	calls   sync.WaitGroup
}

func withColdKeys(t *testing.T, test func(*testing.T, *coldBench), change ...func(*txn.Config)) {
	synctest.Test(t, func(t *testing.T) {
		b := &coldBench{disk: make(chan struct{})}
		b.t, b.bench = t, newBench(func(proto.RangeID, *internalpb.Command) txntest.Fault {
			if hold := b.hold.Load(); hold != nil {
				<-*hold
			}
			return txntest.None
		}, append(change, func(c *txn.Config) {
			c.Engine, c.Store, c.ClusterVersion = diskEngine{c.Engine, b.seek}, 1, version.Fixed(version.Newest)
		})...)
		test(t, b)
		b.calls.Wait()
		if b.exec.Drain(); !txn.CountsNothing(b.exec) {
			t.Error("the idle executor still counts writes")
		}
	})
}

func (b *coldBench) seek(key []byte, w storage.DiskWaiter) {
	if !bytes.Contains(key, []byte("cold")) {
		return
	}
	if b.onCold != nil {
		b.onCold()
	}
	w.Pause()
	b.reading.Add(1)
	if <-b.disk; bytes.Contains(key, []byte("late")) {
		time.Sleep(time.Second)
	}
	b.reading.Add(-1)
	w.Resume()
}

func (b *coldBench) release() {
	close(b.disk)
	settle()
}

// settle lets all waves start.
func settle() {
	time.Sleep(100 * time.Millisecond)
	synctest.Wait()
}

var errPending = errors.New("no answer yet")

// answer returns the outcome of a call, or errPending.
type answer func() (*mvcc.Response, error)

// start begins a call, and returns when it waits or is done.
func (b *coldBench) start(of proto.TenantID, m gproto.Message) answer {
	var c call
	var done atomic.Bool
	b.calls.Go(func() {
		c.resp, c.err = b.try(of, m)
		done.Store(true)
	})
	synctest.Wait()
	return func() (*mvcc.Response, error) {
		if !done.Load() {
			return nil, errPending
		}
		return c.resp, c.err
	}
}

// inOneWave keeps the store busy while start begins fewer than eight writes.
func (b *coldBench) inOneWave(start func()) {
	hold := make(chan struct{})
	b.hold.Store(&hold)
	for i := range 4 {
		b.start(tenant+100, putOf(fmt.Sprint(i)))
	}
	start()
	close(hold)
	settle()
}

// inOneGroup starts an addition of 1 to each key.
func (b *coldBench) inOneGroup(keys ...string) (answers []answer) {
	b.inOneWave(func() {
		for _, key := range keys {
			answers = append(answers, b.start(tenant, &vipkvpb.AddRequest{Key: []byte(key), By: 1}))
		}
	})
	return answers
}

func (b *coldBench) expect(want error, answers ...answer) {
	b.t.Helper()
	for i, a := range answers {
		if _, err := a(); !errors.Is(err, want) {
			b.t.Errorf("call %d: %v, want %v", i, err, want)
		}
	}
}

func putOf(key string) gproto.Message { return &vipkvpb.PutRequest{Key: []byte(key), IfAbsent: true} }
func getOf(key string) gproto.Message { return &vipkvpb.GetRequest{Key: []byte(key)} }

func callsOnAKey() map[string]func(string) gproto.Message {
	return map[string]func(string) gproto.Message{"put": putOf, "get": getOf,
		"append": func(k string) gproto.Message { return appendRequest(k, "id").Message },
		"head":   func(k string) gproto.Message { return &vipkvpb.HeadRequest{Stream: []byte(k)} },
		"scan":   func(k string) gproto.Message { return &vipkvpb.ScanRequest{Start: []byte(k), End: []byte(k + "!")} },
		"large put": func(k string) gproto.Message {
			return &vipkvpb.PutRequest{Key: []byte(k), Value: make([]byte, 100<<10), IfAbsent: true}
		},
	}
}

func TestColdCallsOverlapAndHoldUpNoOthers(t *testing.T) {
	for name, coldCall := range callsOnAKey() {
		t.Run(name, func(t *testing.T) {
			withColdKeys(t, func(t *testing.T, b *coldBench) {
				var cold []answer
				for i := range 32 {
					cold = append(cold, b.start(tenant, coldCall(fmt.Sprint("cold", i))))
				}
				if n := b.reading.Load(); n != 32 {
					t.Errorf("%d reads are in flight", n)
				}
				for key, warmCall := range callsOnAKey() {
					b.expect(nil, b.start(tenant, warmCall(key)), b.start(tenant+1, warmCall(key)))
				}
				b.expect(errPending, cold...)
				b.release()
				b.expect(nil, cold...)
				b.checkIdle(t)
			})
		})
	}
}

func TestTenantsHaveTheirOwnBoundsOnReadsInFlight(t *testing.T) {
	for _, name := range []string{"get", "scan", "put", "append"} {
		withColdKeys(t, func(t *testing.T, b *coldBench) {
			var cold []answer
			for n, want := range []int32{64, 64, 64, 64, 51, 42} {
				before := b.reading.Load()
				for i := range 70 {
					cold = append(cold, b.start(tenant+proto.TenantID(n), callsOnAKey()[name](fmt.Sprint("cold", i))))
				}
				if got := b.reading.Load() - before; got != want {
					t.Errorf("%s: tenant %d has %d reads in flight, want %d", name, n, got, want)
				}
			}
			b.expect(nil, b.start(tenant+9, callsOnAKey()[name]("warm")))
			b.release()
			b.expect(nil, cold...)
			b.checkIdle(t)
		})
	}
}

func TestWaveGoesOnWithoutItsColdGroups(t *testing.T) {
	withColdKeys(t, func(t *testing.T, b *coldBench) {
		var a []answer
		b.inOneWave(func() {
			for i, m := range []gproto.Message{putOf("a"), appendRequest("cold", "id").Message, putOf("b"), putOf("cold"), appendOf("c")} {
				a = append(a, b.start(tenant+proto.TenantID(i), m))
			}
		})
		b.expect(nil, a[0], a[2], a[4])
		b.expect(errPending, a[1], a[3])
		b.release()
		b.expect(nil, a...)
		b.checkIdle(t)
	})
}

func TestColdWriteTakesOnlyItsChainAlong(t *testing.T) {
	withColdKeys(t, func(t *testing.T, b *coldBench) {
		a := b.inOneGroup("a", "cold", "b", "a", "cold", "cold2", "b")
		b.expect(nil, a[0], a[2], a[3], a[6], b.start(tenant, getOf("a")))
		b.expect(errPending, a[1], a[4], a[5])
		a = append(a, b.start(tenant, &vipkvpb.AddRequest{Key: []byte("a"), By: 1}))
		b.release()
		for i, want := range []int64{1, 1, 1, 2, 2, 1, 2, 3} {
			if resp, err := a[i](); mvcc.AnswerOf[*vipkvpb.NumberResponse](resp).GetValue() != want {
				t.Errorf("addition %d: %v, %v, want %d", i, resp, err, want)
			}
		}
		b.checkIdle(t)
	})
}

// The first write is evaluated before its key leaves the range. Its group continues on a later view.
func TestRangeSplitVoidsTheResultsBeforeAColdWrite(t *testing.T) {
	withColdKeys(t, func(t *testing.T, b *coldBench) {
		b.onCold = sync.OnceFunc(func() { b.engine.Split(proto.FirstUserRange, keys.Plain(tenant, []byte("m"))) })
		answers := b.inOneGroup("z", "cold", "a")
		b.release()
		for i, a := range answers {
			if _, err := a(); !errors.As(err, new(*rpcerr.StaleEpochError)) {
				t.Errorf("write %d: %v", i, err)
			}
		}
	})
}

func TestPushesWaitForAllPartsOfAGroup(t *testing.T) {
	withColdKeys(t, func(t *testing.T, b *coldBench) {
		b.subscribe(tenant, false)
		expect := func(want string) {
			t.Helper()
			var got []string
			for _, p := range b.poll(0) {
				for _, c := range p.Changes {
					got = append(got, string(c.Key))
				}
			}
			if slices.Sort(got); strings.Join(got, " ") != want {
				t.Errorf("pushed %q, want %q", got, want)
			}
		}
		b.inOneGroup("cold", "cold-late", "warm")
		b.release()
		expect("")
		b.calls.Wait()
		expect("cold cold-late warm")
	})
}

type noFences struct{}

func (noFences) Learn(context.Context) error { return nil }
func (noFences) Fenced(proto.TenantID) bool  { return false }

func (noFences) PrimarySince(proto.TenantID) proto.Timestamp { return 0 }

func TestJournalWaitsForAllPartsOfAGroup(t *testing.T) {
	withColdKeys(t, func(t *testing.T, b *coldBench) {
		b.inOneGroup("a", "cold", "cold-late", "b")
		read := b.start(tenant, &internalpb.RangeJournalRequest{Op: internalpb.RangeJournalRequest_CONFIRM,
			Start: keys.TenantPrefix(tenant), End: keys.TenantPrefix(tenant + 1), Tenants: []*internalpb.JournalTenant{{Id: uint32(tenant)}}})
		b.release()
		b.expect(errPending, read)
		b.calls.Wait()
		b.expect(nil, read)
		entries := 0
		lower, upper := keys.JournalSpan(keys.TenantSpan(tenant))
		b.engine.Store().Each(func(key, _ []byte) {
			if keys.Within(key, lower, upper) {
				entries++
			}
		})
		if entries != 3 {
			t.Errorf("the journal has %d entries", entries)
		}
	}, func(c *txn.Config) {
		c.Fences, c.JournalShare = noFences{}, func() float64 { return 0 }
		c.Pairing = func(proto.TenantID) proto.Pairing { return proto.Pairing{Journal: 1} }
	})
}

type blockFlag struct{ atomic.Bool }

func (f *blockFlag) Blocks() { f.Store(true) }

// The gets of a pipe share a goroutine until one blocks.
func TestGetBlocksOnlyForTheDisk(t *testing.T) {
	withColdKeys(t, func(t *testing.T, b *coldBench) {
		b.release()
		for _, key := range []string{"warm", "cold"} {
			var ctx wait.Lazy
			var blocked blockFlag
			ctx.Init(t.Context(), time.Now().Add(time.Second), &blocked)
			if _, err := execute(&ctx, b.exec, getRequest(key, 0)); err != nil || blocked.Load() != (key == "cold") {
				t.Errorf("%s: blocked %v, %v", key, blocked.Load(), err)
			}
			ctx.Cancel()
		}
	})
}

// Groups are split at random seeks, while proposals are lost.
func TestLinearizableOnASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fault := faults(1, 10)
		b := newBench(func(id proto.RangeID, cmd *internalpb.Command) txntest.Fault {
			time.Sleep(time.Millisecond)
			return fault(id, cmd)
		}, func(c *txn.Config) {
			c.Engine = diskEngine{c.Engine, func(_ []byte, w storage.DiskWaiter) {
				if rand.N(4) == 0 {
					w.Pause()
					time.Sleep(rand.N[time.Duration](3) * time.Millisecond)
					w.Resume()
				}
			}}
		})
		var clock atomic.Int64
		var wg sync.WaitGroup
		histories := make([][]porcupine.Operation, 8)
		for n := range histories {
			wg.Go(func() { histories[n] = b.client(t, n, &clock) })
			wg.Go(func() { b.appendMany(t, n) })
		}
		wg.Wait()
		b.checkIdle(t)
		if !porcupine.CheckOperations(registerModel(), slices.Concat(histories...)) || !txn.CountsNothing(b.exec) {
			t.Error("the history is not linearizable, or the idle executor still counts writes")
		}
		head := request(1)
		head.Message = &vipkvpb.HeadRequest{Stream: []byte("s")}
		if resp, err := b.call(t.Context(), head); mvcc.AnswerOf[*vipkvpb.HeadResponse](resp).GetLastSeq() != 8*40*2 {
			t.Errorf("the stream's head: %v, %v", resp, err)
		}
	})
}
