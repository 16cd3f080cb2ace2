package fair_test

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/fair"
	"github.com/vipkv/vipkv/txn/fair/policy"
)

const (
	quiet, busy = proto.TenantID(1), proto.TenantID(2)
	// The model does 10,000 work a second, in order of arrival, and adds a fixed time for the network.
	timePerWork = 100 * time.Microsecond
	capacity    = float64(time.Second / timePerWork)
	roundTrip   = time.Millisecond
	warmUp      = 5 * time.Second
	measured    = 5 * time.Second
)

// model is a log that all tenants share, with a scheduler for each leader in front of it.
type model struct {
	began  time.Time
	weight map[proto.TenantID]float64

	mu     sync.Mutex
	freeAt time.Time
	work   map[proto.TenantID]float64
	took   map[proto.TenantID][]time.Duration
}

func newModel() *model {
	return &model{began: time.Now().Add(-time.Hour), weight: map[proto.TenantID]float64{quiet: 1, busy: 1},
		work: map[proto.TenantID]float64{}, took: map[proto.TenantID][]time.Duration{}}
}

func (m *model) scheduler() *fair.Scheduler {
	return fair.New(fair.Config{Clock: func() time.Duration { return time.Since(m.began) },
		Weight: func(t proto.TenantID) float64 { return m.weight[t] }})
}

// callers is a tenant's load.
type callers struct {
	scheduler *fair.Scheduler
	tenant    proto.TenantID
	count     int
	work      float64
	pause     time.Duration // between two calls of a caller
}

func (m *model) call(ctx context.Context, c callers, counts func() bool) {
	command := policy.Command{Range: 7, Work: c.work, Hidden: (c.work - 1) / 3}
	if c.work == 1 {
		command.Kind = policy.SmallWrite
	}
	m.do(ctx, c, command, counts)
}

func (m *model) do(ctx context.Context, c callers, command policy.Command, counts func() bool) {
	began := time.Now()
	ticket, err := c.scheduler.Admit(ctx, c.tenant, command)
	if err != nil {
		time.Sleep(100 * time.Millisecond)
		return
	}
	m.mu.Lock()
	if now := time.Now(); m.freeAt.Before(now) {
		m.freeAt = now
	}
	m.freeAt = m.freeAt.Add(time.Duration(c.work * float64(timePerWork)))
	done := m.freeAt.Add(roundTrip)
	m.mu.Unlock()
	time.Sleep(time.Until(done))
	ticket.Done(policy.Outcome{})
	if counts() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.work[c.tenant] += c.work
		m.took[c.tenant] = append(m.took[c.tenant], time.Since(began))
	}
}

// run applies the loads, and records what they achieve after a warm-up.
func (m *model) run(t *testing.T, length time.Duration, loads ...callers) {
	// As a deadline, the run's end would get the last commands refused for their lack of time.
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(warmUp+length, cancel).Stop()
	from := time.Now().Add(warmUp)
	counts := func() bool { return time.Now().After(from) && ctx.Err() == nil }
	clear(m.work)
	clear(m.took)
	var wg sync.WaitGroup
	for _, c := range loads {
		for range c.count {
			wg.Go(func() {
				for ctx.Err() == nil {
					m.call(ctx, c, counts)
					time.Sleep(c.pause)
				}
			})
		}
	}
	wg.Wait()
}

func (m *model) rate(t proto.TenantID) float64 { return m.work[t] / measured.Seconds() }

func (m *model) quantile(t proto.TenantID, q float64) time.Duration {
	slices.Sort(m.took[t])
	return m.took[t][int(q*float64(len(m.took[t])))]
}

// onStore runs a test in virtual time, with a model and one scheduler.
func onStore(t *testing.T, test func(*testing.T, *model, *fair.Scheduler)) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel()
		test(t, m, m.scheduler())
	})
}

// repeat calls f after a delay, and then at an interval until the test ends.
func repeat(t *testing.T, delay, interval time.Duration, f func()) {
	t.Cleanup(func() { time.Sleep(time.Second) }) // the goroutines end
	go func() {
		for time.Sleep(delay); t.Context().Err() == nil; time.Sleep(interval) {
			f()
		}
	}()
}

func exchange(first, second *fair.Scheduler) {
	if r := second.Report(); r != nil {
		first.Hear(2, r)
	}
	if r := first.Report(); r != nil {
		second.Hear(1, r)
	}
}

// harmed is the report of a store whose quiet tenants suffer.
func harmed() *internalpb.DemandReport {
	return &internalpb.DemandReport{Asked: 100, Light: 2, Harmed: true}
}

func TestTenantAloneIsNeverPaced(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		m.run(t, measured, callers{p, busy, 512, 1, 0})
		if delayed, _ := p.Counts(); delayed > 0 || m.rate(busy) < 0.99*capacity {
			t.Errorf("%d commands waited, and the rate is %.0f", delayed, m.rate(busy))
		}
	})
}

func TestNobodyIsPacedOnAStoreWithRoom(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		m.run(t, measured, callers{p, busy, 8, 1, 0}, callers{p, quiet, 1, 1, 10 * time.Millisecond})
		if delayed, _ := p.Counts(); delayed > 0 {
			t.Errorf("%d commands waited", delayed)
		}
	})
}

// Without a scheduler, each of the quiet tenant's commands would wait 51 ms. A hold cannot stop work that is already in the
// model's log, so they still wait for a part of the window.
func TestQuietTenantIsSpared(t *testing.T) {
	for name, apart := range map[string]bool{"one leader": false, "two leaders": true} {
		t.Run(name, func(t *testing.T) {
			onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
				q := p
				if apart {
					q = m.scheduler()
					repeat(t, 0, 5*time.Millisecond, func() { exchange(p, q) })
				}
				small := callers{q, quiet, 1, 1, 5 * time.Millisecond}
				m.run(t, 0, small)
				m.run(t, measured, callers{p, busy, 512, 1, 0}, small)
				if p90 := m.quantile(quiet, 0.9); p90 > 8*time.Millisecond || m.rate(busy) < 0.8*capacity {
					t.Errorf("the quiet tenant's p90 is %v, and the busy one does %.0f", p90, m.rate(busy))
				}
			})
		})
	}
}

func TestSharesFollowWeightsAndNotCallers(t *testing.T) {
	for _, weight := range []float64{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			m := newModel()
			m.weight[quiet] = weight
			p := m.scheduler()
			m.run(t, measured, callers{p, busy, 512, 1, 0}, callers{p, quiet, 256, 1, 0})
			ratio, total := m.rate(quiet)/m.rate(busy), m.rate(quiet)+m.rate(busy)
			if ratio < 0.75*weight || ratio > 1.25*weight || total < 0.8*capacity {
				t.Errorf("weight %v: the rates are %.0f and %.0f", weight, m.rate(quiet), m.rate(busy))
			}
		})
	}
}

// Each large command takes 50 ms, so no limit can satisfy the quiet tenant.
func TestBusyTenantKeepsAShareAndGetsAllBack(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		large, small := callers{p, busy, 2, 500, 0}, callers{p, quiet, 1, 1, time.Millisecond}
		m.run(t, 0, small)
		m.run(t, measured, large, small)
		if share := m.rate(busy) / capacity; share < 0.3 || share > 0.7 {
			t.Errorf("the busy tenant gets %.2f of the store", share)
		}
		if got := p.Dominant(); got != nil {
			t.Errorf("dominant after ten seconds: %v", got)
		}
		m.run(t, 30*time.Second, large, small)
		if got := p.Dominant(); !slices.Equal(got, []fair.Dominance{{Tenant: busy, Range: 7}}) {
			t.Errorf("dominant: %v", got)
		}
		m.run(t, measured, large)
		if m.rate(busy) < 0.98*capacity || p.Limit() != 0 {
			t.Errorf("alone again, it does %.0f under a limit of %.0f", m.rate(busy), p.Limit())
		}
	})
}

// The quiet tenant suffers on another store, whatever this one does.
func TestKeptShareDoesNotShrinkFromPeriodToPeriod(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		repeat(t, 2*time.Second, 50*time.Millisecond, func() { p.Hear(2, harmed()) })
		load := callers{p, busy, 4, 50, 0}
		m.run(t, 5*time.Minute, load)
		m.run(t, measured, load)
		if share := m.rate(busy) / capacity; share < 0.35 {
			t.Errorf("the busy tenant gets %.2f of the store", share)
		}
	})
}

func TestFailedCommandsDoNotCountAsCapacity(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		small := callers{p, quiet, 1, 1, time.Millisecond}
		m.run(t, 0, small)
		for range 100 {
			ticket, err := p.Admit(t.Context(), busy, policy.Command{Work: 2000})
			if err != nil {
				t.Fatal(err)
			}
			ticket.Done(policy.Outcome{Failed: true})
			time.Sleep(5 * time.Millisecond)
		}
		time.AfterFunc(3500*time.Millisecond, func() {
			if limit := p.Limit(); limit == 0 || limit > 0.7*capacity {
				t.Errorf("the limit is %.0f", limit)
			}
		})
		m.run(t, 0, callers{p, busy, 2, 500, 0}, small)
	})
}

func TestCrowdOfAllSizesIsNotPaced(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		var crowd []callers
		for rank := 1; rank <= 100; rank++ {
			m.weight[proto.TenantID(rank)] = 1
			crowd = append(crowd, callers{p, proto.TenantID(rank), 100 / rank, 1, 0})
		}
		m.run(t, 0, crowd[99])
		m.run(t, measured, crowd...)
		if delayed, _ := p.Counts(); delayed > 0 {
			t.Errorf("%d commands waited", delayed)
		}
	})
}

func TestSeveralBusyTenantsArePaced(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		loads := []callers{{p, quiet, 1, 1, 10 * time.Millisecond}}
		m.run(t, 0, loads...)
		for n := range proto.TenantID(5) {
			m.weight[busy+n] = 1
			loads = append(loads, callers{p, busy + n, 100, 1, 0})
		}
		m.run(t, measured, loads...)
		if median := m.quantile(quiet, 0.5); median > 10*time.Millisecond { // 50 ms without a scheduler
			t.Errorf("the quiet tenant's median is %v", median)
		}
	})
}

func TestQueueIsBoundedAndSurvivesCallersThatLeave(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		m.run(t, 0, callers{p, quiet, 1, 1, 0})
		m.run(t, time.Second, callers{p, busy, 2, 500, 0}, callers{p, quiet, 1, 1, 0})
		if p.Limit() == 0 {
			t.Fatal("nobody is held back")
		}
		began := time.Now()
		step, err := p.Admit(t.Context(), busy, policy.Command{Work: 1000, Continues: true})
		if err != nil || time.Since(began) > 101*time.Millisecond {
			t.Errorf("a step of a transaction took %v: %v", time.Since(began), err)
		}
		step.Done(policy.Outcome{})
		var wg sync.WaitGroup
		errs := make([]error, 100)
		for i := range errs {
			wg.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				defer time.AfterFunc(time.Duration(1+i%2*5000)*time.Millisecond, cancel).Stop()
				var ticket fair.Ticket
				if ticket, errs[i] = p.Admit(ctx, busy, policy.Command{Work: 200}); errs[i] == nil {
					time.Sleep(200 * timePerWork)
					ticket.Done(policy.Outcome{})
				}
			})
			synctest.Wait()
		}
		wg.Wait()
		var admitted, left, refused int
		for i, err := range errs {
			var throttled *rpcerr.ThrottledError
			switch {
			case err == nil:
				admitted++
			case errors.As(err, &throttled):
				refused++
			case i%2 == 0:
				left++
			default:
				t.Errorf("caller %d: %v", i, err)
			}
		}
		if admitted == 0 || left == 0 || refused == 0 {
			t.Errorf("%d admitted, %d left, %d refused", admitted, left, refused)
		}
	})
}

// A commit of 20,000 keys has 80 slices to write, and as many to settle. The SDK allows an attempt at it 6 s.
func TestSlicedCommitsEndInTime(t *testing.T) {
	const other = busy + 1
	for _, row := range []struct {
		callers int
		weight  float64
		p99     time.Duration
	}{{256, 100, time.Second}, {64, 1, 100 * time.Millisecond}} {
		onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
			m.weight[other] = row.weight
			var commits sync.WaitGroup
			commits.Go(func() {
				time.Sleep(warmUp)
				for range 3 {
					began := time.Now()
					for range 160 {
						m.do(t.Context(), callers{p, busy, 1, 33, 0}, policy.Command{Range: 7, Work: 33, Continues: true}, func() bool { return true })
					}
					if took := time.Since(began); took > 6*time.Second || !p.Guarding() {
						t.Errorf("a commit takes %v; guarding: %t", took, p.Guarding())
					}
				}
			})
			m.run(t, 20*time.Second, callers{p, quiet, 1, 1, 10 * time.Millisecond}, callers{p, other, row.callers, 1, 0})
			commits.Wait()
			if _, refused := p.Counts(); refused > 0 || m.quantile(other, 0.99) > row.p99 {
				t.Errorf("the other tenant's p99 is %v, and %d commands were refused", m.quantile(other, 0.99), refused)
			}
		})
	}
}

// resting returns a scheduler on which the busy tenant has just begun a rest of 0.2 s.
func resting(t *testing.T) *fair.Scheduler {
	m := newModel()
	p := m.scheduler()
	for range 2 {
		ticket, err := p.Admit(t.Context(), busy, policy.Command{Work: 1000, Hidden: 900, Continues: true})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		p.Hear(2, harmed())
		ticket.Done(policy.Outcome{})
	}
	return p
}

func TestShortDeadlineEndsTheWaitUnlessItIsHopeless(t *testing.T) {
	for _, row := range []struct {
		work           float64
		deadline, wait time.Duration
		refusals       uint64
	}{{10, 200 * time.Millisecond, 100 * time.Millisecond, 0}, {1000, 10 * time.Millisecond, 0, 1}} {
		synctest.Test(t, func(t *testing.T) {
			p, began := resting(t), time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), row.deadline)
			defer cancel()
			_, err := p.Admit(ctx, busy, policy.Command{Work: row.work})
			waited := time.Since(began).Round(time.Millisecond)
			if _, refused := p.Counts(); (rpcerr.PauseOf(err) > 0) != (refused > 0) || waited != row.wait || refused != row.refusals {
				t.Errorf("%v after %v, and %d refusals are counted", err, waited, refused)
			}
		})
	}
}

func TestLateCallEndsTheProtectionOnAllStores(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		gateway := m.scheduler()
		repeat(t, 0, 5*time.Millisecond, func() { exchange(p, gateway) })
		for at, want := range map[time.Duration]bool{2900 * time.Millisecond: true, 3200 * time.Millisecond: false, 7 * time.Second: true} {
			time.AfterFunc(at, func() {
				if p.Guarding() != want {
					t.Errorf("after %v, guarding is %t", at, !want)
				}
			})
		}
		small := callers{p, quiet, 1, 1, 5 * time.Millisecond}
		time.AfterFunc(3*time.Second, gateway.ReportLate)
		m.run(t, measured, small, callers{p, busy, 512, 1, 0})
	})
}

func TestBackgroundWorkYieldsWhileQuietTenantsSuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := resting(t)
		for _, want := range []bool{true, false} {
			began := time.Now()
			if err := p.Yield(t.Context()); err != nil || time.Since(began) > 0 != want || p.Slices(busy) != want {
				t.Errorf("Yield took %v: %v; slices: %v", time.Since(began), err, p.Slices(busy))
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestTurningOffEndsTheWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := resting(t), time.Now()
		time.AfterFunc(time.Millisecond, func() { p.SetEnabled(false) })
		for range 2 {
			ticket, err := p.Admit(t.Context(), busy, policy.Command{Work: 1000})
			if err != nil || time.Since(began) != time.Millisecond {
				t.Errorf("%v after %v", err, time.Since(began))
			}
			ticket.Done(policy.Outcome{})
		}
		if p.Hear(2, harmed()); p.Report() != nil || p.Slices(busy) || p.Guarding() {
			t.Error("the scheduler still reports, slices or guards")
		}
	})
}

func TestCommandThatDoesNotWaitAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newModel().scheduler()
		allocs := testing.AllocsPerRun(100, func() {
			ticket, _ := p.Admit(t.Context(), 70_000, policy.Command{Work: 1, Kind: policy.SmallWrite})
			ticket.Done(policy.Outcome{})
		})
		if allocs > 0 {
			t.Errorf("%v allocations", allocs)
		}
	})
}

func TestRunQueueSeesGoroutinesThatWait(t *testing.T) {
	delay := fair.RunQueue()
	delay()
	var wg sync.WaitGroup
	for range 1000 {
		wg.Go(runtime.Gosched)
	}
	wg.Wait()
	time.Sleep(time.Duration(policy.Tick * float64(time.Second)))
	if d := delay(); d <= 0 {
		t.Errorf("the delay is %v", d)
	}
}

// Behind the flood, each quiet write takes 640 ms, so only a few end in a second. The processors are free.
func TestAFewVerySlowWritesCloseTheGate(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		light := callers{p, quiet, 2, 1, 10 * time.Millisecond}
		m.run(t, 0, light)
		m.run(t, measured, light, callers{p, busy, 32, 200, 0})
		if p90 := m.quantile(quiet, 0.9); p90 > 50*time.Millisecond {
			t.Errorf("the quiet tenant's p90 is %v", p90)
		}
	})
}

// All of the returning tenant's callers arrive between two ticks.
func TestATenantThatDidHarmCannotRushIn(t *testing.T) {
	onStore(t, func(t *testing.T, m *model, p *fair.Scheduler) {
		light := callers{p, quiet, 4, 1, 10 * time.Millisecond}
		m.run(t, 0, light)
		m.run(t, measured, light, callers{p, busy, 32, 200, 0})
		if m.run(t, 0, light); !p.Slices(busy) {
			t.Fatal("the busy tenant is not blamed")
		}
		began := 0
		for range 32 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond/2)
			if _, err := p.Admit(ctx, busy, policy.Command{Range: 7, Work: 200}); err == nil {
				began++
			}
			cancel()
		}
		if began > 4 {
			t.Errorf("%d commands have begun", began)
		}
	})
}
