package route

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/route/routetest"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// troubledRanges has the healthy range 2, and range 3 from the key "m" on, whose commands meet trouble until a given time.
type troubledRanges struct {
	routetest.Ranges
	trouble  func(context.Context, *mvcc.Command) error
	until    time.Time
	attempts atomic.Int32 // at range 3
	// roomAside is the result of Config.StepAside.
	roomAside bool
}

func (f *troubledRanges) Execute(ctx context.Context, _ proto.StoreID, cmd *mvcc.Command) (*mvcc.Response, error) {
	if cmd.Range == 3 && time.Now().Before(f.until) {
		f.attempts.Add(1)
		if err := f.trouble(ctx, cmd); err != nil {
			return nil, err
		}
	}
	if cmd.Epoch != 1 {
		return nil, &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
	}
	return &mvcc.Response{}, nil
}

func hangs(ctx context.Context, _ *mvcc.Command) error { return wait.Real{}.Sleep(ctx, time.Hour) }
func hasNoLeader(context.Context, *mvcc.Command) error { return notLeader(0) }

type callerKey struct{}

func troubledRouter(t *testing.T, lasts time.Duration, trouble func(context.Context, *mvcc.Command) error) (*Router, *troubledRanges) {
	f := &troubledRanges{trouble: trouble, until: time.Now().Add(lasts)}
	f.Locations = []*internalpb.RangeLocation{routetest.Range(2, "", "m", 1, 1), routetest.Range(3, "m", "", 1, 1)}
	cfg := DefaultConfig()
	cfg.Ranges, cfg.CallerOf = f, func(ctx context.Context) Caller { return ctx.Value(callerKey{}).(Caller) }
	cfg.StepAside = func(context.Context) bool { return f.roomAside }
	r := New(cfg)
	t.Cleanup(r.Close)
	return r, f
}

func sendAs(t *testing.T, r *Router, by Caller, key string) error {
	ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), callerKey{}, by), 30*time.Second)
	defer cancel()
	_, err := r.Send(ctx, to(key, put()))
	return err
}

// crowd sends 200 commands to range 3 at once.
type crowd struct {
	sync.WaitGroup
	waiting, failed atomic.Int32
}

func startCrowd(t *testing.T, r *Router, by Caller, check func(error)) *crowd {
	c := new(crowd)
	for range 200 {
		c.waiting.Add(1)
		c.Go(func() {
			defer c.waiting.Add(-1)
			if err := sendAs(t, r, by, "z"); err != nil {
				c.failed.Add(1)
				check(err)
			}
		})
	}
	return c
}

func TestFewCommandsWaitForAnUnavailableRange(t *testing.T) {
	// How many still wait after 0.9 s, 2.5 s, 7 s and 14 s.
	for by, want := range map[Caller][4]int32{
		Patient: {200, 200, 200, 200}, Plain: {200, 200, 200, plainWaitsMax}, Bulky: {200, 200, 0, 0}, Retrying: {200, retryingWaitsMax, 0, 0},
	} {
		for _, sent := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				trouble := hasNoLeader
				if sent {
					trouble = hangs
				}
				r, _ := troubledRouter(t, time.Hour, trouble)
				began := time.Now()
				c := startCrowd(t, r, by, func(err error) {
					_, unknown := errors.AsType[*rpcerr.AmbiguousError](err)
					named := errors.Is(err, mvcc.ErrUnavailable) && strings.Contains(err.Error(), "range 3: no known leader")
					if unknown != sent || named != (by != Patient) {
						t.Errorf("caller %d, an attempt may have been executed: %v, got %v", by, sent, err)
					}
				})
				for i, ms := range []time.Duration{900, 2500, 7000, 14_000} {
					if <-time.After(time.Until(began.Add(ms * time.Millisecond))); c.waiting.Load() != want[i] {
						t.Errorf("caller %d: after %d ms, %d commands wait, want %d", by, ms, c.waiting.Load(), want[i])
					}
					if err := sendAs(t, r, by, "a"); err != nil {
						t.Errorf("the healthy range: %v", err)
					}
				}
				if c.Wait(); r.outages.waiting.Load() != 0 {
					t.Errorf("%d commands still count as waiting", r.outages.waiting.Load())
				}
			})
		}
	}
}

func TestFailoverRefusesNoCommand(t *testing.T) {
	for by, lasts := range map[Caller]time.Duration{Plain: 9 * time.Second, Bulky: 2700 * time.Millisecond, Retrying: 700 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := troubledRouter(t, lasts, hasNoLeader)
			startCrowd(t, r, by, func(err error) { t.Errorf("caller %d: %v", by, err) }).Wait()
		})
	}
}

func TestCommandsThatStepAsideWaitWithoutAttemptsAndResumeInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(25 * time.Second)
		var running atomic.Int32
		r, f := troubledRouter(t, time.Hour, func(_ context.Context, cmd *mvcc.Command) error {
			if time.Now().Before(back) {
				return notLeader(0)
			} else if cmd.Epoch != 0 {
				defer running.Add(-1)
				if n := running.Add(1); n > resumedMax {
					t.Errorf("%d commands run at once", n)
				}
				time.Sleep(10 * time.Millisecond)
			}
			return nil
		})
		f.roomAside = true
		c := startCrowd(t, r, Bulky, func(err error) { t.Error(err) })
		time.Sleep(2 * time.Second)
		f.attempts.Store(0)
		if time.Sleep(20 * time.Second); f.attempts.Load() > 200 {
			t.Errorf("%d attempts, want only the probe's", f.attempts.Load())
		}
		c.Wait()
	})
}

func TestCommandThatStepsAsideFailsBeforeItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, f := troubledRouter(t, time.Hour, hasNoLeader)
		f.roomAside = true
		began := time.Now()
		if err := sendAs(t, r, Bulky, "z"); !errors.Is(err, mvcc.ErrUnavailable) || time.Since(began) != 30*time.Second-noticeTime {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// An overloaded leader, a lock or the oracle may keep all commands waiting for seconds. The range is not unavailable then.
func TestSlowLeaderRefusesNoCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := troubledRouter(t, 6*time.Second, func(ctx context.Context, cmd *mvcc.Command) error {
			if cmd.Epoch == 0 {
				return wait.Real{}.Sleep(ctx, 150*time.Millisecond)
			}
			return hangs(ctx, cmd)
		})
		startCrowd(t, r, Retrying, func(err error) { t.Error(err) }).Wait()
	})
}

// A range is back if its leader answers, even if that takes longer than a first attempt may.
func TestProbeNoticesALeaderThatAnswersLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(5 * time.Second)
		r, _ := troubledRouter(t, time.Hour, func(ctx context.Context, _ *mvcc.Command) error {
			if time.Now().Before(back) {
				return notLeader(0)
			}
			return wait.Real{}.Sleep(ctx, 1500*time.Millisecond)
		})
		for err := sendAs(t, r, Retrying, "z"); err != nil; err = sendAs(t, r, Retrying, "z") {
			if <-time.After(100 * time.Millisecond); time.Since(back) > 5*time.Second {
				t.Fatal(err)
			}
		}
	})
}

func TestProbeNoticesThatTheRangeIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, f := troubledRouter(t, 8*time.Second, hasNoLeader)
		for time.Now().Before(f.until) {
			if err := sendAs(t, r, Retrying, "z"); !errors.Is(err, mvcc.ErrUnavailable) {
				t.Fatal(err)
			}
			<-time.After(10 * time.Millisecond)
		}
		<-time.After(r.cfg.BackoffMax)
		if err := sendAs(t, r, Retrying, "z"); err != nil || f.attempts.Load() > 150 {
			t.Errorf("after %d attempts: %v", f.attempts.Load(), err)
		}
	})
}

func TestProbeEndsWhenNobodyWantsTheRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := troubledRouter(t, time.Hour, hasNoLeader)
		err := sendAs(t, r, Retrying, "z")
		during := r.outages.count.Load()
		if <-time.After(forgetAfterMs*time.Millisecond + time.Second); during != 1 || r.outages.count.Load() != 0 {
			t.Errorf("%d probes after %v, and %d later", during, err, r.outages.count.Load())
		}
	})
}
