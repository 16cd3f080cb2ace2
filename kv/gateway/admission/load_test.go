package admission

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/fair"
)

// slowNode is a Control with a scheduler, before a processor that does work in order of arrival, also if its caller has left.
type slowNode struct {
	*Control
	from   *Connection
	mu     sync.Mutex
	freeAt time.Time
}

func newSlowNode() *slowNode {
	n, began := &slowNode{}, time.Now().Add(-time.Hour)
	n.Control = newControl(func(c *Config) {
		c.Scheduler = fair.New(fair.Config{Clock: func() time.Duration { return time.Since(began) },
			RunQueueDelay: func() time.Duration { return n.add(0) / 10 }})
	})
	_, n.from = connect(n.Control, "10.0.0.1:5")
	return n
}

// add gives the processor work, and returns when that will be done.
func (n *slowNode) add(work time.Duration) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.freeAt = time.Now().Add(max(0, time.Until(n.freeAt)) + work)
	return time.Until(n.freeAt)
}

// job describes a call. A tenth of its cost is the receipt of its request, if that is large.
type job struct {
	method                   string
	request, objects, answer int
	cost                     time.Duration
}

func (n *slowNode) call(ctx context.Context, tenant int, j job) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return n.Do(ctx, Call{Method: j.method, Credential: fmt.Sprint("tenant ", tenant), From: n.from}, func(ctx context.Context, s *Share) error {
		if err := s.Receive(j.request); err != nil {
			return err
		}
		if j.request >= 64<<10 {
			n.add(j.cost / 10)
			j.cost -= j.cost / 10
		}
		if err := s.ChargeDecoding(ctx, objects(j.objects)); err != nil {
			return err
		}
		if err := s.Authorize(nil); err != nil {
			return err
		}
		if err := (wait.Real{}).Sleep(ctx, n.add(j.cost)+2*time.Millisecond); err != nil {
			return err
		}
		s.Answered(nil)
		a, err := s.Answer(j.answer)
		if err == nil {
			a.Release()
		}
		return err
	})
}

// offer starts calls at random times for half a minute, and returns the shares of their outcomes. load is a multiple of the capacity.
func (n *slowNode) offer(ctx context.Context, j job, load float64, tenants int) (served, throttled, unknown float64) {
	var all sync.WaitGroup
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(1, 2))
	for i, began := 0, time.Now(); time.Since(began) < 30*time.Second; i++ {
		time.Sleep(time.Duration(random.ExpFloat64() * float64(j.cost) / load))
		all.Go(func() {
			err := n.call(ctx, 1+i%tenants, j)
			mu.Lock()
			defer mu.Unlock()
			switch status.Code(err) {
			case codes.OK:
				served++
			case codes.ResourceExhausted:
				throttled++
			default:
				unknown++
			}
		})
	}
	all.Wait()
	time.Sleep(time.Second) // the scheduler's goroutine ends
	sum := served + throttled + unknown
	return served / sum, throttled / sum, unknown / sum
}

func TestLargeCallsAreShedInTime(t *testing.T) {
	for name, j := range map[string]job{
		"64 KiB":  {vipkvpb.KV_Put_FullMethodName, 64 << 10, 0, 0, 12 * time.Millisecond},
		"1 MiB":   {vipkvpb.KV_Put_FullMethodName, 1 << 20, 0, 0, 160 * time.Millisecond},
		"commits": {vipkvpb.KV_Commit_FullMethodName, 15 << 10, 1000, 0, 50 * time.Millisecond},
		"scans":   {vipkvpb.KV_Scan_FullMethodName, 20, 0, 1 << 20, 40 * time.Millisecond},
	} {
		for _, tenants := range []int{1, 10} {
			synctest.Test(t, func(t *testing.T) {
				n := newSlowNode()
				if served, _, _ := n.offer(t.Context(), j, 0.3, tenants); served < 1 {
					t.Errorf("%s, %d tenants: only %.3f of a light load is served", name, tenants, served)
				}
				go func() {
					for range 20 {
						time.Sleep(400 * time.Millisecond)
						if err := n.call(t.Context(), 1, job{method: vipkvpb.KV_Delete_FullMethodName}); err != nil {
							t.Errorf("%s, %d tenants: a small call: %v", name, tenants, err)
						}
					}
				}()
				served, _, unknown := n.offer(t.Context(), j, 2, tenants)
				t.Logf("%s, %d tenants: %.2f of the capacity is served, and %.3f ends late", name, tenants, 2*served, unknown)
				if 2*served < 0.85 || unknown > 0.01 || n.cfg.Scheduler.Load().Shed == 0 {
					t.Fail()
				}
			})
		}
	}
}

// A message wakes 2,000 calls, whose reads take 4 s together.
func TestWaitingInboxesCountOnlyWhileTheyRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, message := newSlowNode(), make(chan struct{})
		var all sync.WaitGroup
		var shed atomic.Int32
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for range 2000 {
			all.Go(func() {
				err := n.Do(ctx, Call{Method: vipkvpb.Conversations_Inbox_FullMethodName, Credential: "tenant 1"}, func(ctx context.Context, s *Share) error {
					if err := s.Authorize(&vipkvpb.InboxRequest{WaitMs: 2000}); err != nil {
						return err
					}
					Pause(ctx)
					<-message
					if err := Resume(ctx); err != nil {
						return err
					}
					return wait.Real{}.Sleep(ctx, n.add(2*time.Millisecond))
				})
				if rpcerr.IsOverloaded(rpcerr.Decode(err)) {
					shed.Add(1)
				} else if err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		if queued := n.cfg.Scheduler.CallCounts().Queued; queued > 0 {
			t.Errorf("%d calls have found no room beside those that wait", queued)
		}
		close(message)
		if all.Wait(); shed.Load() == 0 || shed.Load() > 1500 {
			t.Errorf("%d calls were shed", shed.Load())
		}
		time.Sleep(time.Second)
	})
}

func TestNoWorkForACallerThatHasLeft(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := newControl(nil).Do(ctx, Call{Method: vipkvpb.KV_Put_FullMethodName, Credential: "tenant 1"}, func(context.Context, *Share) error { return nil })
	if status.Code(err) != codes.Canceled {
		t.Errorf("got %v", err)
	}
}

func TestCallersWithoutCredentialLeaveRoomBehindAProxy(t *testing.T) {
	slow := make(chan struct{})
	close(slow)
	c := newControl(func(c *Config) { c.Authenticator = names{slow} })
	_, from := connect(c, "10.0.0.1:5")
	for c.anonymous.take(c.anonymousOwner(from).party, slots, 1) {
	}
	for ok := true; ok; {
		_, ok = from.HoldStream()
	}
	err := c.Do(t.Context(), Call{Method: vipkvpb.KV_Get_FullMethodName, Credential: "new tenant 1", From: from}, func(context.Context, *Share) error { return nil })
	if _, ok := from.HoldStream(); err != nil || !ok {
		t.Errorf("a call from the same address: %v; it may be answered: %v", err, ok)
	}
}

// A caller over HTTP has no window, so the node pays for each refusal. One that follows a wait, or that is encoded anew, costs
// several times as much as one by RefuseEarly.
func TestExcessOfCallsThatHideTheirDeadlineIsRefusedEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cost, seconds = time.Millisecond, 10
		n, random := newSlowNode(), rand.New(rand.NewPCG(1, 2))
		work := func(ctx context.Context, s *Share) error {
			if err := s.Authorize(nil); err != nil {
				return err
			}
			return wait.Real{}.Sleep(ctx, n.add(cost))
		}
		var all sync.WaitGroup
		var mu sync.Mutex
		var served, early, late int
		errs := map[error]bool{}
		for i, began := 0, time.Now(); time.Since(began) < (3+seconds)*time.Second; i++ {
			time.Sleep(time.Duration(random.ExpFloat64() * float64(cost) / 2))
			call := Call{Method: vipkvpb.KV_Put_FullMethodName, Credential: fmt.Sprint("tenant ", 1+i%5), From: n.from, HidesDeadline: true}
			all.Go(func() {
				arrived, passed := time.Now(), false
				var err error
				if i%2 == 0 { // the others are like the first call of a connection
					err = n.RefuseEarly(call, time.Time{})
					passed = err == nil
				}
				if err == nil {
					err = n.Do(t.Context(), call, work)
				}
				mu.Lock()
				defer mu.Unlock()
				switch {
				case arrived.Sub(began) < 3*time.Second:
				case err == nil:
					served++
				case passed || time.Since(arrived) > 0:
					late, errs[err] = late+1, true
				default:
					early, errs[err] = early+1, true
				}
			})
		}
		all.Wait()
		time.Sleep(time.Second) // the scheduler's goroutine ends
		if served < 0.95*seconds*1000 || late > early/10 || len(errs) > early/10 {
			t.Errorf("%d calls were served, %d refused early and %d later, with %d errors", served, early, late, len(errs))
		}
		for err := range errs {
			if !rpcerr.IsOverloaded(rpcerr.Decode(err)) {
				t.Fatal(err)
			}
		}
	})
}
