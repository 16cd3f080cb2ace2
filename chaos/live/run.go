package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/live/nemesis"
	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// ErrNotConfirmed means that the plan would disrupt the cluster, but Options.Confirmed is not set.
var ErrNotConfirmed = errors.New("this plan disrupts the cluster")

// UnhealthyError means that the cluster is not healthy at the start.
type UnhealthyError struct{ Err error }

func (e *UnhealthyError) Error() string { return e.Err.Error() }
func (e *UnhealthyError) Unwrap() error { return e.Err }

// PlanError reports a plan that cannot be carried out.
type PlanError struct{ Err error }

func (e *PlanError) Error() string { return "plan: " + e.Err.Error() }
func (e *PlanError) Unwrap() error { return e.Err }

// Options of a Run.
type Options struct {
	// Journal is the path of the file that records the pending undos. Required, except for a dry run.
	Journal string
	// Confirmed says that the user accepts the effects of the plan. Without it, Run accepts only faults that an
	// ordinary client could cause, such as a disconnect.
	Confirmed bool
	// DryRun prints the actions of the run to Progress without carrying them out.
	DryRun bool
	// Guard is the command line of the guard, a process that undoes the faults if the run dies or hangs. That process
	// must call the function Guard with the journal's path and its own standard input. Empty: no guard.
	Guard []string
	// Progress receives human-readable messages. Nil: they are discarded.
	Progress io.Writer
}

// Timeouts and polling intervals.
const (
	callTimeout      = 10 * time.Second        // one admin call, with its retries
	preflightTimeout = 10 * time.Second        // for the cluster to become healthy before the run
	startTimeout     = 30 * time.Second        // to prepare the tenant, and again to start the load
	healTimeout      = 2 * time.Minute         // for the cluster to recover from the last fault
	answerTimeout    = 1500 * time.Millisecond // before a node counts as unresponsive
	finalTimeout     = time.Minute             // for the final reads
	pollInterval     = 500 * time.Millisecond  // between two reads of the cluster's state
	reserveTimeout   = 20 * time.Second        // to wait for nodes that a fault may safely hit
	settleTime       = 3 * time.Second         // for the cluster's status to reflect an undo
	effectTimeout    = 3 * time.Second         // for a fault to show its effect
	stopIfInterval   = time.Second             // between two checks of Plan.StopIf
)

// run is the state of one call of Run. The methods watchStopIf, inject and awaitRecovery have their own goroutines.
type run struct {
	c       Cluster
	p       Plan
	o       Options
	id      string // unique name of the run, used in tenant names and keys
	admin   admin
	steps   []planned // the schedule, in order of time
	journal *Journal

	progressMu sync.Mutex // serialises the writes of overlapping faults to Options.Progress

	tenant     proto.TenantID // the main tenant; some workloads use further tenants
	tenantName string
	clients    map[string]*client.Client // of the run's tenants, by name
	conns      connections               // of those clients
	prefix     string                    // common prefix of the run's keys
	work       *Session                  // the workloads, whose history is checked
	probes     *load.Load                // the writes that measure availability

	recoveries sync.WaitGroup // goroutines that run awaitRecovery

	mu struct { // also protects work.Report while faults are injected
		sync.Mutex
		busy       map[uint64]bool // ids of nodes that have a fault or are recovering from one
		recovery   time.Duration   // longest time from an undo until the cluster was healthy
		recovering []time.Time     // start times of the recoveries that outlasted the fault phase
	}
}

// Run carries out a plan against a cluster. It undoes all faults before it returns, and reports those that it could not
// undo. An error means that the run itself failed; violations of the cluster's guarantees are in the report. A dry run
// returns no report.
func Run(ctx context.Context, c Cluster, p Plan, o Options) (*report.Run, error) {
	if o.Progress == nil {
		o.Progress = io.Discard
	}
	p, err := p.Complete()
	if err != nil {
		return nil, &PlanError{err}
	}
	if p.Seed == 0 {
		// Draw a non-zero seed of at most 52 bits, so that JSON readers that use floats do not round it.
		p.Seed = rand.Uint64()>>12 | 1
	}
	r := &run{c: c, p: p, o: o, clients: map[string]*client.Client{}}
	r.mu.busy = map[uint64]bool{}
	drivers := append(p.drivers(), &apiDriver{r})
	if r.steps, err = r.p.schedule(drivers); err != nil {
		return nil, &PlanError{err}
	}
	cl, err := c.dial(ctx, c.AdminCredential, callTimeout)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	r.admin = cl.Admin()
	v, err := readView(ctx, r.admin, p.Nodes)
	if err != nil {
		return nil, err
	}
	for _, n := range v.nodes { // add all nodes, in case a fault hits the given endpoints
		if !slices.Contains(r.c.Endpoints, n.ClientAddress) {
			r.c.Endpoints = append(slices.Clip(r.c.Endpoints), n.ClientAddress)
		}
	}
	if o.DryRun {
		return nil, r.dryRun(ctx, v)
	}
	disrupts := func(s planned) bool { return s.fault.Needs != nemesis.Client }
	if !o.Confirmed && slices.ContainsFunc(r.steps, disrupts) {
		return nil, ErrNotConfirmed
	}
	if v.unhealthyReason() != "" { // the problem may be brief, such as an election
		if err := waitHealthy(ctx, r.admin, preflightTimeout); err != nil {
			return nil, &UnhealthyError{err}
		}
	}
	return r.runWithGuard(ctx, v)
}

// addEvent adds an entry to the report's timeline.
func (r *run) addEvent(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.work.Report.Events = append(r.work.Report.Events,
		report.Event{At: r.work.Now(), Text: fmt.Sprintf(format, args...)})
}

func (r *run) logf(format string, args ...any) {
	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	fmt.Fprintf(r.o.Progress, format+"\n", args...)
}

// dryRun prints the schedule, and for each fault the actions that it would take now.
func (r *run) dryRun(ctx context.Context, v *view) error {
	r.logf("cluster %s, version %s, %d nodes, %d ranges",
		v.status.ClusterId, v.status.Version, len(v.nodes), len(v.ranges))
	if reason := v.unhealthyReason(); reason != "" {
		r.logf("a run would be refused now: the cluster is not healthy: %s", reason)
	}
	r.logf("suite %s, seed %d: %v of warm-up, then %v with %d faults", r.p.Suite, r.p.Seed, r.p.WarmUp,
		r.p.Duration.Round(time.Second), len(r.steps))
	r.logf("workloads %s at %v operations a second", strings.Join(r.p.Workloads, ", "), r.p.Rate)
	for i := range r.steps {
		s := &r.steps[i]
		r.logf("%v", s)
		rnd := s.rand()
		nodes, reason := r.tryReserve(v, s, rnd)
		r.free(nodes)
		if reason != "" {
			r.logf("         would be skipped now: %s", reason)
		} else if len(nodes) == 0 {
			r.logf("         %s", s.fault.Text)
		}
		for _, n := range nodes {
			injection, err := s.driver.Prepare(ctx, v.request(s, n, rnd))
			if err != nil {
				r.logf("         %v: would fail: %v", n, err)
				continue
			}
			r.logf("         %v: %s", n, injection.Text)
			r.logf("         undo:   %s", injection.Undo.Text)
		}
	}
	r.logf("nothing was done: this was a dry run")
	return nil
}

// runWithGuard opens the journal and starts the guard, carries out the run, and then ends both.
func (r *run) runWithGuard(ctx context.Context, v *view) (rep *report.Run, err error) {
	if r.o.Journal == "" {
		return nil, &PlanError{errors.New("a run needs a journal")}
	}
	if r.journal, err = OpenJournal(r.o.Journal); err != nil {
		return nil, err
	}
	stopGuard, err := r.startGuard()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stopGuard()) }()
	r.id = time.Now().UTC().Format("20060102-150405") + fmt.Sprintf("-%04x", rand.IntN(1<<16))
	r.prefix, r.tenantName = "chaos/"+r.id+"/", cmp.Or(r.p.Tenant.Name, "chaos-"+r.id)
	defer func() {
		for _, s := range r.clients {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	return r.carryOut(ctx, v)
}

// carryOut runs the load and the faults, waits for the cluster to recover, reads everything back, and judges the run.
func (r *run) carryOut(ctx context.Context, v *view) (*report.Run, error) {
	if err := r.startLoad(ctx); err != nil {
		return nil, err
	}
	r.describe(v)
	injecting, stop := context.WithCancelCause(ctx)
	watching := sync.WaitGroup{}
	watching.Go(func() { r.watchStopIf(injecting, stop) })
	r.injectAll(injecting)
	cause := context.Cause(injecting)
	stop(nil)
	watching.Wait()
	r.recoveries.Wait()

	// The remaining steps run even if ctx was cancelled: an interruption only ends the fault phase early.
	ctx = context.WithoutCancel(ctx)
	err := r.finishRecovery(ctx)
	r.work.Report.AddProblem(err)
	if err == nil {
		r.logf("all faults are undone, and the cluster is healthy")
		r.addEvent("all faults are undone, and the cluster is healthy")
	}
	return r.conclude(ctx, cause)
}

// finishRecovery waits for a healthy cluster after the fault phase, and completes the measurement of the recovery.
func (r *run) finishRecovery(ctx context.Context) error {
	err := waitHealthy(ctx, r.admin, healTimeout)
	for _, began := range r.mu.recovering { // needs no lock: the other goroutines have ended
		r.mu.recovery = max(r.mu.recovery, time.Since(began))
	}
	return err
}

// injectAll injects each fault at its time, until the plan is over or ctx ends. When it returns, all faults are
// undone or listed as problems in the report.
func (r *run) injectAll(ctx context.Context) {
	if observe.Sleep(ctx, r.p.WarmUp) != nil {
		return
	}
	began := time.Now()
	injections := sync.WaitGroup{}
	defer injections.Wait()
	for i := range r.steps {
		if observe.Sleep(ctx, time.Until(began.Add(r.steps[i].At))) != nil {
			return
		}
		injections.Go(func() { r.inject(ctx, &r.steps[i]) })
	}
	_ = observe.Sleep(ctx, time.Until(began.Add(r.p.Duration))) // if ctx ends, the run ends early
}
