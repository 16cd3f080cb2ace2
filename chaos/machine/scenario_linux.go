package machine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/live"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
)

// The minimum numbers of operations for a scenario to pass.
const (
	okAtLeast     = 200 // successful operations in the whole scenario
	writesAtLeast = 10  // acknowledged writes during the fault, unless it may stall writes
)

const (
	finalTimeout = 5 * time.Minute // for the final reads
	// extensionMax is how much longer than planned a fault may last. A slow machine may need the extra time to show the
	// fault's effect, or to acknowledge enough writes.
	extensionMax = time.Minute
)

// Scenario is one fault under load.
type Scenario struct {
	Fault Fault
	Seed  uint64
	// WarmUp, Hold and CoolDown are the durations of the load before, during and after the fault.
	WarmUp, Hold, CoolDown time.Duration
	// Workloads to run, by name. Empty: all.
	Workloads []string
	// Pace is the mean pause of a client between two operations. Default: that of package load.
	Pace time.Duration
	// Name is the prefix of the scenario's tenants and keys. Required.
	Name string
	// Canary is a marker that the workloads put into their values, so that a search can find leaked values (see
	// check.CanaryValue). It also names their tenant, which is called Name + "-" + Canary. Required.
	Canary string
}

// Run injects one fault under load, waits until the cluster is healthy, reads everything back, and judges the
// history. After an error the cluster is unusable for further scenarios, and the report has only the operations.
func (c *Cluster) Run(ctx context.Context, s Scenario) (*report.Run, error) {
	ctx, closeClients := context.WithCancel(ctx)
	defer closeClients()
	work, err := live.StartSession(ctx, live.SessionConfig{
		Name: s.Name, Workloads: s.Workloads, Timeout: finalTimeout, MinOK: okAtLeast, Audit: true,
		Options: workload.Options{Prefix: s.Name + "/", Tenant: s.Canary, Tenants: []string{"a", "b"}},
		Load:    load.Config{Seed: s.Seed, Pace: s.Pace},
		Tenant: func(ctx context.Context, name string) (*client.Client, error) {
			cl, err := c.NewTenantClient(ctx, name)
			if err == nil {
				context.AfterFunc(ctx, func() { cl.Close() })
			}
			// Split the workloads' tenant, so that their transactions involve several ranges.
			if err == nil && name == s.Name+"-"+s.Canary {
				_, err = c.Split(ctx, name, workload.SplitKeys(s.Name+"/")...)
			}
			return cl, err
		},
	})
	if err != nil {
		return &report.Run{Name: s.Name}, err
	}
	work.Report.Name += " " + s.Fault.Name
	time.Sleep(s.WarmUp)
	if err := c.injectUnderLoad(ctx, s, work); err != nil {
		work.Stop()
		work.Report.Ops, work.Report.Ended = work.Ops(), time.Now().UTC()
		return work.Report, err
	}
	time.Sleep(s.CoolDown)
	extendUntil(func() bool { return work.Since(0).OK >= okAtLeast })
	return work.Finish(ctx), nil
}

// injectUnderLoad injects the fault, holds it, and ends it. Then it waits until the cluster is healthy.
func (c *Cluster) injectUnderLoad(ctx context.Context, s Scenario, work *live.Session) error {
	r, random := work.Report, rand.New(rand.NewPCG(s.Seed, 0))
	r.AddFact("seed", "%d", s.Seed)
	nodes, err := s.Fault.aim(ctx, c, random)
	if err != nil {
		return fmt.Errorf("choose the nodes: %w", err)
	}
	start := work.Now()
	f, err := c.Inject(ctx, s.Fault, nodes, random, func() {
		time.Sleep(s.Hold)
		enough := func() bool { return s.Fault.mayStall || work.Since(start).Writes >= writesAtLeast }
		if extendUntil(enough); !enough() {
			r.AddProblem(fmt.Errorf("too few writes although a quorum was up: %v", work.Since(start)))
		}
		r.AddFact("during the fault", "%v", work.Since(start))
	})
	if err != nil {
		return err
	}
	f.Start, f.End = start, work.Now()
	r.Faults = []history.Fault{f}
	time.Sleep(observe.ReportAgeMax) // until then, the cluster may report an outdated state
	began := time.Now()
	err = c.WaitReady(ctx)
	r.AddFact("healthy after", "%v", time.Since(began).Round(time.Second))
	return err
}

// extendUntil waits until done returns true, but at most for extensionMax. A timeout is not reported.
func extendUntil(done func() bool) { observe.Poll(context.Background(), extensionMax, done) }
