package report

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/judge"
)

// Run is everything known about one run. Times of operations, faults and events come from the same clock.
type Run struct {
	Name  string    `json:"name"` // short description of the run
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	// Facts describe the run, for example its seed, options and machines. The page shows them in this order.
	Facts []Fact `json:"facts,omitempty"`
	// Reproduce has the commands that repeat the run.
	Reproduce []string `json:"reproduce,omitempty"`

	Ops      []history.Op    `json:"-"`
	Faults   []history.Fault `json:"faults,omitempty"`
	Skipped  []Skipped       `json:"skipped,omitempty"`
	Events   []Event         `json:"events,omitempty"`
	Verdicts []check.Verdict `json:"verdicts,omitempty"`
	Budgets  []Budget        `json:"budgets,omitempty"`

	// Phases are marked in all charts. Plots are further charts, drawn if the run has operations.
	Phases []Event `json:"phases,omitempty"`
	Plots  []Plot  `json:"plots,omitempty"`

	// Problems lists reasons, other than verdicts and budgets, why the run failed. Doubts lists reasons why the run is
	// inconclusive (see Void). Aborted is the reason why the run was ended early, if it was.
	Problems []string `json:"problems,omitempty"`
	Doubts   []string `json:"doubts,omitempty"`
	Aborted  string   `json:"aborted,omitempty"`

	// Group returns the name of an operation's group, such as its range. The drawing of availability has one row for each
	// group. An operation for which Group returns "" is left out. If Group is nil, operations are grouped by workload and
	// tenant.
	Group func(op *history.Op) string `json:"-"`
}

// AddFact adds a fact with a formatted value.
func (r *Run) AddFact(name, format string, args ...any) {
	r.Facts = append(r.Facts, Fact{name, fmt.Sprintf(format, args...)})
}

// AddProblem makes the run fail, unless err is nil.
func (r *Run) AddProblem(err error) {
	if err != nil {
		r.Problems = append(r.Problems, err.Error())
	}
}

// Fact is a property of a run.
type Fact struct {
	Name  string `json:"name" xml:"name,attr"`
	Value string `json:"value" xml:"value,attr"`
}

// Skipped is a planned fault that was not injected.
type Skipped struct {
	Fault  string `json:"fault"`
	Target string `json:"target"`
	Reason string `json:"reason"`
}

// Event is a change in the cluster, such as a new leader, a split, or a restarted node.
type Event struct {
	At   int64  `json:"at_ns"`
	Text string `json:"text"`
}

// Budget is a limit on a measurement, with the measured value. OK is true if the value is within the limit.
type Budget struct {
	Name  string `json:"name"`
	Limit string `json:"limit"`
	Value string `json:"value"`
	OK    bool   `json:"ok"`
}

// Outcome is the result of a run.
type Outcome string

// The outcomes. Only Pass counts as success.
const (
	Pass    Outcome = "pass"
	Fail    Outcome = "fail"    // the run has an anomaly, an exceeded budget, or a problem
	Aborted Outcome = "aborted" // the run was ended early
	Void    Outcome = "void"    // inconclusive: too few operations or effective faults
)

// Conclude returns the outcome, and the reasons if it is not a pass. Failures take precedence, even in a run that
// was ended early.
func (r *Run) Conclude() (Outcome, []string) {
	failures, doubts := slices.Clone(r.Problems), slices.Clone(r.Doubts)
	for i := range r.Verdicts {
		v := &r.Verdicts[i]
		switch v.Outcome {
		case check.Pass:
		case check.Fail:
			failures = append(failures, fmt.Sprintf("%s failed: %s", title(v), v.Reason))
		default:
			doubts = append(doubts, fmt.Sprintf("%s is %s: %s", title(v), v.Outcome, v.Reason))
		}
	}
	for _, b := range r.Budgets {
		if !b.OK {
			failures = append(failures,
				fmt.Sprintf("budget %s: %s, the limit is %s", b.Name, b.Value, b.Limit))
		}
	}
	if len(r.Verdicts) == 0 {
		doubts = append(doubts, "no checker judged the run")
	}
	if effective := r.effectiveFaults(); len(r.Faults) > 0 && effective == 0 {
		doubts = append(doubts, fmt.Sprintf("none of %d faults had a visible effect", len(r.Faults)))
	}
	switch {
	case len(failures) > 0 && r.Aborted != "":
		return Fail, append(failures, "it was ended early: "+r.Aborted)
	case len(failures) > 0:
		return Fail, failures
	case r.Aborted != "":
		return Aborted, []string{r.Aborted}
	case len(doubts) > 0:
		return Void, doubts
	}
	return Pass, nil
}

// Err returns nil if the run has passed, and otherwise an error with the reasons and the first anomalies.
func (r *Run) Err() error {
	outcome, reasons := r.Conclude()
	if outcome == Pass {
		return nil
	}
	return errors.Join(fmt.Errorf("%s: %s: %q", r.Name, outcome, reasons), judge.Err(r.Verdicts))
}

// effectiveFaults returns the number of faults with a visible effect.
func (r *Run) effectiveFaults() int {
	n := 0
	for i := range r.Faults {
		if r.Faults[i].Effective {
			n++
		}
	}
	return n
}

// title returns the names of a verdict's checker and workload.
func title(v *check.Verdict) string {
	if v.Workload == "" {
		return v.Checker
	}
	return v.Checker + " of " + v.Workload
}
