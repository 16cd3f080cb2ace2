package machine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
)

// The minimum numbers of operations for a scenario to pass.
const (
	okAtLeast    = 200 // successful operations in the whole scenario
	ackedAtLeast = 10  // acknowledged writes while a minority of the nodes was hit
)

const (
	finalWithin = 5 * time.Minute
	// Limit for ending a fault, including its waits. It holds even if the run is cancelled.
	mendWithin = 10 * time.Minute
	// goOnWithin is the longest extension of a fault or of the load. A slow machine may need that time to show the
	// fault's effect, or to reach the minimum numbers of operations.
	goOnWithin = time.Minute
)

// Scenario is one fault under load.
type Scenario struct {
	Fault Fault
	Seed  uint64
	// Warm, Hold and Rest are the durations of the load before, during and after the fault.
	Warm, Hold, Rest time.Duration
	// Workloads to run, by name. Empty: all.
	Workloads []string
	// Pace is the mean pause of a client between two operations. Default: that of package load.
	Pace time.Duration
	// Name is the prefix of the scenario's tenants and keys. Required.
	Name string
	// Canary is the tenant name that is embedded in written values, so that leaks can be found (see check.CanaryValue).
	// Required.
	Canary string
}

// Run injects one fault under load, waits until the cluster is healthy, reads everything back, and judges the
// history. After an error the cluster is unusable for further scenarios, and the report has only the operations.
func (c *Cluster) Run(ctx context.Context, s Scenario) (r *report.Run, err error) {
	r = &report.Run{Name: s.Name + " " + s.Fault.Name, Began: time.Now().UTC()}
	stores := map[string]workload.Store{}
	others := []string{"a", "b"} // two tenants that must not see each other's data
	for _, name := range append(others, s.Canary) {
		key, err := c.NewTenant(ctx, s.Name+"-"+name)
		if err != nil {
			return r, err
		}
		cl, err := c.Open(ctx, key)
		if err != nil {
			return r, err
		}
		defer cl.Close()
		stores[name] = cl
	}
	prefix := s.Name + "/"
	if _, err := c.Split(ctx, s.Name+"-"+s.Canary, workload.Borders(prefix)...); err != nil {
		return r, err
	}
	works, err := workload.NewAll(s.Workloads,
		workload.Options{Prefix: prefix, Tenant: s.Canary, Tenants: others})
	if err != nil {
		return r, err
	}
	cfg := load.Config{Stores: stores, Workloads: works, Seed: s.Seed, Pace: s.Pace}
	work, err := load.Start(ctx, cfg)
	if err != nil {
		return r, err
	}
	defer func() {
		work.Stop()
		r.Ops, r.Ended = work.Ops(), time.Now().UTC()
	}()
	time.Sleep(s.Warm)
	if err := c.hurt(ctx, s, work, r); err != nil {
		return r, err
	}
	time.Sleep(s.Rest)
	goOn(func() bool { return load.Count(work.Ops(), 0, 0).OK >= okAtLeast })
	work.Stop()
	final, done := context.WithTimeout(ctx, finalWithin)
	defer done()
	if err := work.Final(final); err != nil {
		return r, err
	}
	dump, err := judge.ReadDump(final, stores, work.Ops(), prefix)
	if err == nil {
		conclude(r, work.Ops(), dump)
	}
	return r, err
}

// hurt injects the fault, holds it, and ends it, even if ctx ends meanwhile. Then it waits until the cluster is
// healthy.
func (c *Cluster) hurt(ctx context.Context, s Scenario, work *load.Load, r *report.Run) error {
	random := rand.New(rand.NewPCG(s.Seed, 0))
	nodes, err := c.Aim(ctx, s.Fault, random)
	if err != nil {
		return err
	}
	start := work.Now()
	injection, err := c.Inject(ctx, s.Fault, nodes, random)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-time.After(s.Hold):
	}
	if s.Fault.Minority {
		goOn(func() bool { return load.Count(work.Ops(), start, work.Now()).Acked >= ackedAtLeast })
	}
	always, done := context.WithTimeout(context.WithoutCancel(ctx), mendWithin)
	defer done()
	during := load.Count(work.Ops(), start, work.Now())
	f, err := injection.Mend(always)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	f.Start, f.End = start, work.Now()
	r.Faults = []history.Fault{f}
	if s.Fault.Minority && during.Acked < ackedAtLeast {
		r.Problems = append(r.Problems, fmt.Sprintf("too few writes despite a majority: %v", during))
	}
	time.Sleep(observe.ReportsWithin)
	reported := time.Now()
	err = c.Healthy(ctx)
	r.Facts = []report.Fact{
		{Name: "seed", Value: fmt.Sprint(s.Seed)},
		{Name: "during the fault", Value: during.String()},
		{Name: "healthy after", Value: time.Since(reported).Round(time.Second).String()},
	}
	return err
}

// conclude judges the history, and whether enough happened for a verdict.
func conclude(r *report.Run, ops []history.Op, dump *check.Dump) {
	r.Verdicts = judge.All(ops, r.Faults, judge.Options{Dump: dump, MinOK: okAtLeast})
	r.Facts = append(r.Facts, report.Fact{Name: "in all", Value: load.Count(ops, 0, 0).String()})
}

// goOn waits until done returns true, but at most for goOnWithin. The caller judges the result.
func goOn(done func() bool) {
	for until := time.Now().Add(goOnWithin); !done() && time.Now().Before(until); {
		time.Sleep(100 * time.Millisecond)
	}
}
