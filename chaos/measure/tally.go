package measure

import (
	"cmp"
	"errors"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/vipkv/vipkv/proto/rpcerr"
)

// Outcome is what a caller has learned of its call.
type Outcome string

// The outcomes.
const (
	Served  Outcome = "served"
	Shed    Outcome = "shed"    // throttled, and without effect
	Unknown Outcome = "unknown" // may have taken effect, even if the last attempt was throttled
	Failed  Outcome = "failed"  // any other error
)

// OutcomeOf classifies the result of a call.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return Served
	} else if _, ok := errors.AsType[*rpcerr.AmbiguousError](err); ok {
		return Unknown
	} else if _, ok := errors.AsType[*rpcerr.ThrottledError](err); ok {
		return Shed
	}
	return Failed
}

// Tally counts the calls of one or more windows. The zero Tally is empty.
type Tally struct {
	Elapsed   time.Duration // the measured time
	Completed int           // calls that succeeded within that time
	// The other fields include the calls that were still in flight at its end.
	Calls, Served, Shed, Unknown, Failed int
	// Err is the error of the first Failed call, or else the first error.
	Err error
	// Micros has the latencies of the served calls. It is nil if there are none.
	Micros *hdrhistogram.Histogram
}

func (t *Tally) histogram() *hdrhistogram.Histogram {
	if t.Micros == nil {
		t.Micros = hdrhistogram.New(1, time.Hour.Microseconds(), 3)
	}
	return t.Micros
}

// Record adds the outcome of a call.
func (t *Tally) Record(took time.Duration, err error) {
	t.Calls, t.Err = t.Calls+1, cmp.Or(t.Err, err)
	switch OutcomeOf(err) {
	case Served:
		t.Served++
		_ = t.histogram().RecordValue(max(1, min(took, time.Hour).Microseconds())) // it is in range
	case Shed:
		t.Shed++
	case Unknown:
		t.Unknown++
	case Failed:
		if t.Failed++; t.Failed == 1 {
			t.Err = err
		}
	}
}

// Add adds another window.
func (t *Tally) Add(w Tally) {
	t.Elapsed, t.Completed, t.Calls, t.Err = t.Elapsed+w.Elapsed, t.Completed+w.Completed, t.Calls+w.Calls, cmp.Or(t.Err, w.Err)
	t.Served, t.Shed, t.Unknown, t.Failed = t.Served+w.Served, t.Shed+w.Shed, t.Unknown+w.Unknown, t.Failed+w.Failed
	if w.Micros != nil {
		t.histogram().Merge(w.Micros)
	}
}

// Rate returns the successes a second. A backlog that was served afterwards does not count.
func (t Tally) Rate() float64 { return float64(t.Completed) / t.Elapsed.Seconds() }

// Latency returns a quantile, from 0 to 1, of the served calls' latencies. It has three significant digits.
func (t Tally) Latency(q float64) time.Duration {
	return time.Duration(t.histogram().ValueAtQuantile(100*q)) * time.Microsecond
}

// Millis is Latency in milliseconds.
func (t Tally) Millis(q float64) float64 { return t.Latency(q).Seconds() * 1000 }
