package txn_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/txntest"
)

// follower is a second store beside a bench. It shows the bench's data, unless it is held at an earlier view.
type follower struct {
	*txntest.Engine
	t         *testing.T
	leader    *bench
	exec      *txn.Executor
	held      storage.View
	asked     atomic.Int32 // requests to the leader
	announced atomic.Int32 // calls of the leader's Config.Closed
	// answering, if not 0, replaces the id of the range that has closed a timestamp.
	answering uint64
}

type sharedView struct{ storage.View }

func (sharedView) Close() error { return nil }

func (f *follower) NewView() storage.View {
	if f.held != nil {
		return sharedView{f.held}
	}
	return f.Engine.NewView()
}

// followerTest runs a test in virtual time. A proposal takes 50 ms, and a request to the leader 1 ms.
func followerTest(t *testing.T, test func(t *testing.T, f *follower)) {
	synctest.Test(t, func(t *testing.T) {
		f, began := &follower{t: t}, time.Now()
		b := newBench(func(proto.RangeID, *internalpb.Command) txntest.Fault {
			time.Sleep(50 * time.Millisecond)
			return txntest.None
		}, func(c *txn.Config) { c.Closed = func(proto.RangeID) { f.announced.Add(1) } })
		f.Engine, f.leader = b.engine, b
		f.exec = newBench(nil, func(c *txn.Config) {
			c.Engine, c.Clock = f, func() time.Duration { return time.Since(began) }
			c.Send = func(ctx context.Context, cmd *mvcc.Command) (*mvcc.Response, error) {
				f.asked.Add(1)
				time.Sleep(time.Millisecond)
				d := b.engine.RangeOf(cmd.Route.Key)
				cmd.Range, cmd.Epoch = proto.RangeID(d.RangeId), d.Epoch.Version
				resp, err := b.exec.Execute(ctx, cmd)
				if err == nil && f.answering != 0 {
					mvcc.AnswerOf[*internalpb.ClosedTimestamp](resp).RangeId = f.answering
				}
				return resp, err
			}
		}).exec
		test(t, f)
	})
}

func (f *follower) put(value string) (version uint64) {
	resp, err := f.leader.call(f.t.Context(), putRequest("k", value))
	if err != nil {
		f.t.Error(err)
	}
	return mvcc.AnswerOf[*vipkvpb.PutResponse](resp).GetVersion()
}

// expect reads the key with a staleness of a second, and checks the result and the number of requests so far.
func (f *follower) expect(at, minAt uint64, want string, asked int32) {
	f.t.Helper()
	req := getRequest("k", at)
	req.Message.(*vipkvpb.GetRequest).Follower = &vipkvpb.FollowerRead{MaxStalenessMs: 1000, MinAt: minAt}
	resp, err := execute(f.t.Context(), f.exec, req, func(c *mvcc.Command) { c.Local = true })
	got := string(mvcc.AnswerOf[*vipkvpb.GetResponse](resp).GetValue())
	if err != nil {
		got = "refused"
	}
	if got != want || f.asked.Load() != asked {
		f.t.Errorf("got %q (%v) after %d requests, want %q after %d", got, err, f.asked.Load(), want, asked)
	}
}

func TestFollowerAsksOnlyWhenItMust(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		first := f.put("1")
		var all sync.WaitGroup
		for range 20 {
			all.Go(func() { f.expect(0, 0, "1", 1) })
		}
		all.Wait()
		token := f.put("2")
		f.expect(0, 0, "1", 1)
		f.expect(0, token, "2", 2)
		f.expect(f.put("3"), 0, "3", 3)
		f.put("4")
		time.Sleep(time.Second)
		f.expect(first, 0, "1", 3)
		f.expect(0, 0, "4", 4)
		f.expect(1<<62, 0, "refused", 5)
	})
}

func TestClosingAnnouncesTheCommitIndex(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		f.put("1")
		f.expect(0, 0, "1", 1)
		f.expect(0, 0, "1", 1)
		if n := f.announced.Load(); n != 1 {
			t.Errorf("%d announcements for one closed timestamp", n)
		}
	})
}

func TestClosingWaitsForWritesInFlight(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() { f.put("1") })
		synctest.Wait() // the write has its timestamp
		f.expect(0, 0, "1", 1)
	})
}

func TestLaggingFollowerDelaysOneRead(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		f.held = f.NewView()
		f.put("1")
		f.expect(0, 0, "refused", 1)
		time.Sleep(time.Second)
		began := time.Now()
		if f.expect(0, 0, "refused", 1); time.Since(began) != 0 {
			t.Errorf("the second read has waited for %v", time.Since(began))
		}
		f.held = nil
		f.expect(0, 0, "1", 2)
	})
}

// The log of the right-hand side starts at a small index, which says nothing about the log of the left-hand side.
func TestFollowerThatMissedASplitRefuses(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		f.held = f.NewView()
		f.put("1")
		f.Split(proto.FirstUserRange, keys.Plain(tenant, []byte("a")))
		f.expect(0, 0, "refused", 1)
	})
}

// After a merge and a split at the same key, another range with another log has the span of the follower's.
func TestFollowerOfAMergedRangeRefuses(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		f.put("1")
		f.answering = 99
		f.expect(0, 0, "refused", 1)
	})
}

func TestFollowerRefusesBelowItsSafePoint(t *testing.T) {
	followerTest(t, func(t *testing.T, f *follower) {
		first := f.put("1")
		f.expect(first, 0, "1", 1)
		f.leader.collect(t, proto.Timestamp(f.put("2")))
		f.expect(first, 0, "refused", 1)
	})
}
