package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/nemesis"
	"github.com/vipkv/vipkv/chaos/report"
	"github.com/vipkv/vipkv/chaos/workload/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
)

// ErrNotUnderstood refuses a disruptive plan that the user has not confirmed.
var ErrNotUnderstood = errors.New("this plan breaks things in the cluster")

// UnhealthyError refuses a run because the cluster is not healthy at the start.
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
	// Understood confirms that the user knows the effects of the plan. Without it, Run accepts only faults that an
	// ordinary client could cause, such as a disconnect.
	Understood bool
	// DryRun prints the actions of the run to Progress without carrying them out.
	DryRun bool
	// Guard is the command line of the guard, a process that undoes the faults if the run dies or hangs. That process
	// must call the function Guard with the journal's path and its own standard input. Empty: no guard.
	Guard []string
	// Drivers take precedence over those of the plan.
	Drivers []Driver
	// Progress receives messages for people. Nil: they are discarded.
	Progress io.Writer
}

// Timeouts and polling intervals.
const (
	callWithin   = 10 * time.Second       // one admin call, with its retries
	patience     = 10 * time.Second       // for the cluster to become healthy before the run
	startWithin  = 30 * time.Second       // to create the tenant, split its keys and start the load
	healWithin   = 2 * time.Minute        // for the cluster to become healthy after the last fault
	finalWithin  = time.Minute            // for the final reads
	lookEvery    = 500 * time.Millisecond // between two reads of the cluster's state
	safeWithin   = 20 * time.Second       // wait for a moment at which a fault loses no quorum
	settleTime   = 3 * time.Second        // for the cluster's status to reflect an undo
	biteWithin   = 3 * time.Second        // for a fault to show its effect
	stopInterval = time.Second            // between two checks of Plan.StopIf
)

// run is the state of one run. Its methods run on one goroutine, except inject and release, which run on one for each
// fault.
type run struct {
	c       Cluster
	p       Plan
	o       Options
	id      string // unique name of the run, used in tenant names and keys
	admin   admin
	own     *own
	drivers []Driver
	steps   []planned // the schedule, in order of time
	budgets []budget
	journal *Journal
	report  *report.Run

	tenant proto.TenantID
	prefix string     // common prefix of the run's keys
	work   *load.Load // the workloads, whose history is checked
	probes *load.Load // the writes that measure availability
	shift  int64      // workloads' clock minus probes' clock
	acks   acks       // times at which the probes' writes were acknowledged

	releases sync.WaitGroup // goroutines that wait until the nodes of a past fault are healthy

	mu struct {
		sync.Mutex
		faults  []history.Fault
		skipped []report.Skipped
		events  []report.Event
		busy    map[uint64]bool // nodes with a fault, or not yet recovered from one
		failed  []string        // undos that failed
		mended  time.Time       // when the last fault was undone

		recovery time.Duration // longest time from an undo until the cluster was healthy
		waiting  bool          // true if the fault phase ended during a recovery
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
		// The seed has at most 52 bits, so that programs that store numbers as floats do not round it.
		p.Seed = rand.Uint64()>>12 | 1
	}
	r := &run{c: c, p: p, o: o, own: &own{}}
	r.mu.busy = map[uint64]bool{}
	r.drivers = append(append(slices.Clone(o.Drivers), p.drivers()...), r.own)
	if r.steps, err = r.p.schedule(r.drivers); err != nil {
		return nil, &PlanError{err}
	}
	if r.budgets, err = p.budgets(); err != nil {
		return nil, &PlanError{err}
	}
	cl, err := c.dial(ctx, c.AdminCredential, callWithin)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	r.admin = cl.Admin()
	v, err := look(ctx, r.admin, p.Nodes)
	if err != nil {
		return nil, err
	}
	r.c.Endpoints = all(c.Endpoints, v.nodes)
	if o.DryRun {
		return nil, r.dryRun(ctx, v)
	}
	if !o.Understood && r.breaks() {
		return nil, ErrNotUnderstood
	}
	if v.unhealthy() != "" { // the problem may be brief, such as an election
		if err := waitHealthy(ctx, r.admin, patience); err != nil {
			return nil, &UnhealthyError{err}
		}
	}
	return r.guarded(ctx, v)
}

// all returns the given addresses and the client addresses of all nodes, so that clients survive the loss of the given
// ones.
func all(given []string, nodes []Node) []string {
	out := slices.Clone(given)
	for _, n := range nodes {
		if !slices.Contains(out, n.ClientAddress) {
			out = append(out, n.ClientAddress)
		}
	}
	return out
}

// breaks reports whether the plan has a fault that an ordinary client could not cause.
func (r *run) breaks() bool {
	more := func(s planned) bool { return s.fault.Needs != nemesis.Client }
	return slices.ContainsFunc(r.steps, more)
}

func (r *run) problem(err error) { r.report.Problems = append(r.report.Problems, err.Error()) }

// event adds an entry to the report's timeline.
func (r *run) event(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.events = append(r.mu.events,
		report.Event{At: r.work.Now(), Text: fmt.Sprintf(format, args...)})
}

func (r *run) say(format string, args ...any) {
	fmt.Fprintf(r.o.Progress, format+"\n", args...)
}

// dryRun prints the schedule, and for each fault the actions that it would take now.
func (r *run) dryRun(ctx context.Context, v *view) error {
	r.say("cluster %s, version %s, %d nodes, %d ranges",
		v.cluster, v.version, len(v.nodes), len(v.ranges))
	if reason := v.unhealthy(); reason != "" {
		r.say("a run would be refused now: the cluster is not healthy: %s", reason)
	}
	r.say("suite %s, seed %d: %v of warm-up, then %v with %d faults", r.p.Suite, r.p.Seed, r.p.WarmUp,
		r.p.Duration.Round(time.Second), len(r.steps))
	r.say("workloads %s at %v operations a second", strings.Join(r.p.Workloads, ", "), r.p.Rate)
	for i := range r.steps {
		s := &r.steps[i]
		r.say("%v", s)
		if s.target.Kind == nemesis.Range || s.target.Kind == nemesis.Harness {
			r.say("         %s", s.fault.Text)
			continue
		}
		rnd := rand.New(rand.NewPCG(s.seed, 2))
		nodes, err := v.choose(s.target, r.tenant, rnd)
		if err != nil {
			r.say("         would be skipped now: %v", err)
			continue
		}
		if reason := r.refuse(v, s, nodes); reason != "" {
			r.say("         would be skipped now: %s", reason)
			continue
		}
		for _, n := range nodes {
			j, err := s.by.Prepare(ctx, r.aim(v, s, n, rnd))
			if err != nil {
				r.say("         %v: would fail: %v", n, err)
				continue
			}
			r.say("         %v: %s", n, j.Text)
			r.say("         undo:   %s", j.Undo.Text)
		}
	}
	r.say("nothing was done: this was a dry run")
	return nil
}

func (r *run) aim(v *view, s *planned, n Node, rnd *rand.Rand) Aim {
	a := Aim{Fault: s.fault.Name, Node: n, Hold: s.Hold, view: v, rand: rnd}
	for _, o := range v.nodes {
		if o.ID != n.ID {
			a.Peers = append(a.Peers, o)
		}
	}
	return a
}

// refuse returns the reason why a fault is not safe now, or "".
func (r *run) refuse(v *view, s *planned, nodes []Node) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refuseLocked(v, s, nodes)
}

func (r *run) refuseLocked(v *view, s *planned, nodes []Node) string {
	if !s.fault.Away || r.p.AllowQuorumLoss {
		return ""
	}
	away := maps.Clone(r.mu.busy)
	for _, n := range nodes {
		away[n.ID] = true
	}
	if lost := v.losesQuorum(away); lost != "" {
		return "it would lose a quorum: " + lost
	}
	return ""
}

// guarded opens the journal and starts the guard, carries out the run, and then releases both.
func (r *run) guarded(ctx context.Context, v *view) (rep *report.Run, err error) {
	if r.o.Journal == "" {
		return nil, &PlanError{errors.New("a run needs a journal")}
	}
	if r.journal, err = OpenJournal(r.o.Journal); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.journal.Close()) }()
	if len(r.o.Guard) > 0 {
		release, guardErr := startGuard(r.o.Guard)
		if guardErr != nil {
			return nil, fmt.Errorf("start the guard: %w", guardErr)
		}
		defer func() { err = errors.Join(err, release()) }()
	}
	began := time.Now()
	r.id = began.UTC().Format("20060102-150405") + fmt.Sprintf("-%04x", rand.IntN(1<<16))
	again := fmt.Sprintf("vipkv chaos run --plan PLAN --i-understand   # seed: %d", r.p.Seed)
	r.report = &report.Run{Name: "chaos run, suite " + r.p.Suite, Began: began.UTC(),
		Facts: r.facts(v), Reproduce: []string{again}}
	defer func() {
		for _, s := range r.own.stores {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	return r.carryOut(ctx)
}

// carryOut runs the load and the faults, waits for the cluster to heal, reads everything back, and judges.
func (r *run) carryOut(ctx context.Context) (*report.Run, error) {
	if err := r.startLoad(ctx); err != nil {
		return nil, err
	}
	breaking, stop := context.WithCancelCause(ctx)
	watching := sync.WaitGroup{}
	watching.Go(func() { r.watch(breaking, stop) })
	r.breakThings(breaking)
	cause := context.Cause(breaking)
	stop(nil)
	watching.Wait()
	r.releases.Wait()

	// The remaining steps run even if ctx was cancelled: an interruption only ends the fault phase early.
	ctx = context.WithoutCancel(ctx)
	err := waitHealthy(ctx, r.admin, healWithin)
	recovery := r.recovery()
	if err != nil {
		r.problem(err)
	} else {
		r.say("all faults are undone, and the cluster is healthy")
		r.event("all faults are undone, and the cluster is healthy")
	}
	r.work.Stop()
	r.probes.Stop()
	r.finalReads(ctx)
	r.conclude(recovery, cause)
	return r.report, nil
}

// recovery returns the longest time from an undo until the cluster was healthy. The cluster must be healthy now.
func (r *run) recovery() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.waiting {
		r.mu.recovery = max(r.mu.recovery, time.Since(r.mu.mended))
	}
	return r.mu.recovery
}

func (r *run) finalReads(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, finalWithin)
	defer cancel()
	for _, l := range []*load.Load{r.work, r.probes} {
		if err := l.Final(ctx); err != nil {
			r.problem(err)
		}
	}
}

// breakThings injects each fault at its time, until the plan is over or ctx ends. When it returns, all faults are
// undone or listed in mu.failed.
func (r *run) breakThings(ctx context.Context) {
	if pause(ctx, r.p.WarmUp) != nil {
		return
	}
	began := time.Now()
	injections := sync.WaitGroup{}
	defer injections.Wait()
	for i := range r.steps {
		if pause(ctx, time.Until(began.Add(r.steps[i].At))) != nil {
			return
		}
		injections.Go(func() { r.inject(ctx, &r.steps[i]) })
	}
	_ = pause(ctx, time.Until(began.Add(r.p.Duration))) // if ctx ends, the run ends early
}

// prepare creates or checks the tenant, and splits the run's keys.
func (r *run) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	credential, err := r.ownTenant(ctx)
	if err != nil {
		return err
	}
	s, err := r.open(ctx, credential)
	if err != nil {
		return err
	}
	r.prefix = "chaos/" + r.id + "/"
	r.own.admin, r.own.tenant, r.own.prefix = r.admin, r.tenant, r.prefix
	if r.p.Tenant.Name != "" {
		page, err := s.ScanPage(ctx, client.ScanOptions{Limit: 1})
		if err != nil {
			return fmt.Errorf("tenant %s: %w", r.p.Tenant.Name, err)
		}
		if len(page.Items) > 0 {
			err := fmt.Errorf("tenant %s is not empty: a run works in a tenant of its own", r.p.Tenant.Name)
			return &PlanError{err}
		}
	}
	return r.split(ctx)
}

// open opens a client of a tenant, for the load.
func (r *run) open(ctx context.Context, credential string) (*client.Client, error) {
	cl, err := client.Open(ctx, client.Options{Endpoints: r.c.Endpoints, Credential: credential,
		Plaintext: r.c.Plaintext, Timeout: callWithin, Dial: r.own.conns.dial})
	if err == nil {
		r.own.stores = append(r.own.stores, cl)
	}
	return cl, err
}
