package check

import (
	"fmt"

	"github.com/vipkv/vipkv/chaos/history"
)

// Outcome is the conclusion of a checker.
type Outcome string

// The outcomes. Only Pass counts as success.
const (
	Pass      Outcome = "pass"
	Fail      Outcome = "fail"      // the history has anomalies
	Undecided Outcome = "undecided" // the search ran out of time
	Void      Outcome = "void"      // the history has too few operations to prove anything
)

// Verdict is the result of one checker for the operations of one workload.
type Verdict struct {
	Checker   string    `json:"checker"`
	Workload  string    `json:"workload,omitempty"`
	Outcome   Outcome   `json:"outcome"`
	Reason    string    `json:"reason,omitempty"` // why the outcome is not Pass
	Ops       int       `json:"ops"`              // number of operations judged
	Anomalies []Anomaly `json:"anomalies,omitempty"`
}

// Anomaly is one violation, with a few operations that show it.
type Anomaly struct {
	Name string       `json:"name"` // "lost-write", "stale-read", "G1c", ...
	Text string       `json:"text"` // the explanation: a message, then a sentence for each operation
	Ops  []history.Op `json:"ops,omitempty"`
}

// Checker judges the operations of one workload. Check must not modify ops.
type Checker interface {
	Check(ops []history.Op) Verdict
}

// Err returns nil for a pass, and otherwise an error with the reason and the first anomaly.
func (v *Verdict) Err() error {
	switch {
	case v.Outcome == Pass:
		return nil
	case len(v.Anomalies) == 0:
		return fmt.Errorf("%s: %s: %s", v.Checker, v.Outcome, v.Reason)
	}
	a := v.Anomalies[0]
	return fmt.Errorf("%s: %s: %s; first, %s: %s", v.Checker, v.Outcome, v.Reason, a.Name, a.Text)
}

// checker is a Checker made of a name and a function.
type checker struct {
	name  string
	judge func(ops []history.Op, f *findings)
}

func (c checker) Check(ops []history.Op) Verdict {
	f := &findings{}
	c.judge(ops, f)
	return f.verdict(c.name)
}
