package offer

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"
)

// Spec describes a run.
type Spec struct {
	Endpoints []string
	// URLs, if set, makes the calls use HTTP instead of the SDK. CAFile then names the cluster's CA.
	URLs   []string
	CAFile string
	// Loud has the credentials of the tenants that share the load equally. Quiet has those that share Phase.QuietRate.
	Loud, Quiet []string
	// Clients is the number of clients, each with connections of its own. All tenants use all of them.
	Clients  int
	Workload Workload
	Deadline time.Duration // of each call
	Phases   []Phase
}

// Phase is a span of time with one load. It follows the phase before without a pause.
type Phase struct {
	Name     string
	Duration time.Duration
	// Settle is the time at the phase's beginning that does not count.
	Settle time.Duration
	// Callers is the number of callers that each wait for their answer. Their rate is the capacity from then on.
	Callers int
	// Factor is the rate at which calls begin, as a multiple of the capacity.
	Factor float64
	// QuietRate is the rate of the quiet tenants' appends, per second.
	QuietRate float64
	// QuietCaller adds one caller of the quiet tenants that waits for each answer.
	QuietCaller bool
}

// Result is what became of the calls of a phase.
type Result struct {
	Phase
	Loud, Quiet Tally
}

// Run prepares the tenants' data, and plays the phases.
func Run(ctx context.Context, s Spec) (results []Result, err error) {
	tenants, err := connect(ctx, s)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, tenants.close()) }()
	if err := tenants.prepare(ctx); err != nil {
		return nil, err
	}
	var calls sync.WaitGroup
	loud, quiet := newRecorder(s.Phases), newRecorder(s.Phases)
	var capacity float64
	for i, p := range s.Phases {
		began := time.Now()
		end := began.Add(p.Duration)
		loud.begin(i, began)
		quiet.begin(i, began)
		var generators sync.WaitGroup
		callLoud := func(due time.Time) { loud.record(i, due, tenants.callLoud(ctx, due)) }
		callQuiet := func(due time.Time) { quiet.record(i, due, tenants.callQuiet(ctx, due)) }
		for range p.Callers {
			generators.Go(func() { inTurn(ctx, end, callLoud) })
		}
		if p.QuietCaller {
			generators.Go(func() { inTurn(ctx, end, callQuiet) })
		}
		generators.Go(func() { atRate(ctx, p.QuietRate, began, end, &calls, callQuiet) })
		atRate(ctx, p.Factor*capacity, began, end, &calls, callLoud)
		generators.Wait()
		if time.Sleep(time.Until(end)); p.Callers > 0 {
			capacity = loud.tally(i).Served
		}
	}
	calls.Wait()
	for i, p := range s.Phases {
		results = append(results, Result{p, loud.tally(i), quiet.tally(i)})
	}
	return results, ctx.Err()
}

// inTurn makes one call after the other.
func inTurn(ctx context.Context, end time.Time, call func(due time.Time)) {
	for now := time.Now(); now.Before(end) && ctx.Err() == nil; now = time.Now() {
		call(now)
	}
}

// atRate starts calls at random times, as independent users do, and passes each the time at which it was due.
func atRate(ctx context.Context, rate float64, due, end time.Time, calls *sync.WaitGroup, call func(due time.Time)) {
	for rate > 0 && ctx.Err() == nil {
		if due = due.Add(time.Duration(rand.ExpFloat64() / rate * float64(time.Second))); !due.Before(end) {
			return
		}
		time.Sleep(time.Until(due))
		at := due
		calls.Go(func() { call(at) })
	}
}
