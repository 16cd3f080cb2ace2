package offer

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// Tally counts the calls of a phase, after its time to settle.
type Tally struct {
	// Offered is the rate of the calls that began in that time, and Served that of the calls that succeeded in it, whenever
	// they began. Both are per second.
	Offered, Served float64
	// Of the calls that began in that time: all, those that got Throttled, the writes with an unknown outcome, and those
	// with another error.
	Calls, Shed, Unknown, Failed int
	// FirstError is that of the first call that counts as Failed.
	FirstError string
	// P50 and P99 are the times of those that succeeded, from when they were due.
	P50, P99 time.Duration
}

// recorder sorts the outcomes of calls into phases.
type recorder struct {
	mu      sync.Mutex
	phases  []counted
	current int
}

type counted struct {
	Tally
	phase    Phase
	from, to time.Time
	ended    int
	took     []time.Duration
}

func (c *counted) covers(t time.Time) bool { return !t.Before(c.from) && t.Before(c.to) }

func newRecorder(phases []Phase) *recorder {
	r := &recorder{}
	for _, p := range phases {
		r.phases = append(r.phases, counted{phase: p})
	}
	return r
}

func (r *recorder) begin(phase int, at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.phases[phase]
	r.current, c.from, c.to = phase, at.Add(c.phase.Settle), at.Add(c.phase.Duration)
}

// record adds a call that has just ended.
func (r *recorder) record(phase int, due time.Time, err error) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if current := &r.phases[r.current]; err == nil && current.covers(now) {
		current.ended++
	}
	c := &r.phases[phase]
	if !c.covers(due) {
		return
	}
	_, unknown := errors.AsType[*rpcerr.AmbiguousError](err)
	_, throttled := errors.AsType[*rpcerr.ThrottledError](err)
	switch c.Calls++; {
	case err == nil:
		c.took = append(c.took, now.Sub(due))
	case unknown:
		c.Unknown++
	case throttled:
		c.Shed++
	default:
		if c.Failed++; c.Failed == 1 {
			c.FirstError = err.Error()
		}
	}
}

func (r *recorder) tally(phase int) Tally {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.phases[phase]
	t, seconds := c.Tally, c.to.Sub(c.from).Seconds()
	t.Offered, t.Served = float64(t.Calls)/seconds, float64(c.ended)/seconds
	if slices.Sort(c.took); len(c.took) > 0 {
		t.P50, t.P99 = c.took[len(c.took)/2], c.took[len(c.took)*99/100]
	}
	return t
}
