package offer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/vipkv/vipkv/chaos/measure"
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
	// KeepCapacity leaves the capacity as it was, although the phase has Callers.
	KeepCapacity bool
	// Factor is the rate at which calls begin, as a multiple of the capacity.
	Factor float64
	// QuietRate is the rate of the quiet tenants' appends, per second.
	QuietRate float64
}

// Result is what became of the calls of a phase.
type Result struct {
	Phase
	Loud, Quiet Tally
}

// Prepare writes the loud tenants' data, and returns their operation, for a caller that applies its own load. It ignores
// s.Phases. The clients stay open until ctx ends.
func Prepare(ctx context.Context, s Spec) (measure.Op, error) {
	tenants, err := connect(ctx, s)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = tenants.close() }) // nobody is left to report to
	return func(ctx context.Context, c measure.Call) error { return tenants.callLoud(ctx, c.Due) }, tenants.prepare(ctx)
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
	var backlog, phase sync.WaitGroup
	loud, quiet := &group{call: tenants.callLoud}, &group{call: tenants.callQuiet}
	var capacity float64
	results = make([]Result, len(s.Phases))
	for i, p := range s.Phases {
		r := &results[i]
		r.Phase = p
		phase.Go(func() { quiet.play(ctx, p, 0, p.QuietRate, &backlog, &r.Quiet) })
		loud.play(ctx, p, p.Callers, p.Factor*capacity, &backlog, &r.Loud)
		if phase.Wait(); p.Callers > 0 && !p.KeepCapacity {
			capacity = r.Loud.Served
		}
	}
	backlog.Wait()
	return results, ctx.Err()
}
