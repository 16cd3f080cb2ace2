package check

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/vipkv/vipkv/chaos/history"
)

// RegisterOptions are the options of NewRegisters. The zero value is valid.
type RegisterOptions struct {
	// Limit is the time limit for checking one register. Default 20 s.
	Limit time.Duration
	// HTML is a directory. For each register that does not pass, porcupine writes a diagram, register-NAME.html, into this
	// directory. If HTML is empty, no diagrams are written.
	HTML string
}

// NewRegisters checks that reads, writes and compare-and-sets of each register are linearizable. The search is
// exponential in the number of concurrent operations, so a register should have fewer than 500 operations, 6 clients
// and 9 operations of unknown outcome. Keys that a transaction or an increment writes are not registers, and are not
// judged.
//
// Anomalies: phantom-read (a read saw a value that no operation wrote), refused-write (a read saw a refused write),
// future-read, lost-write (a read found no value after a write), stale-read, wrong-cas, not-linearizable (any other
// contradiction).
func NewRegisters(o RegisterOptions) Checker {
	o.Limit = cmp.Or(o.Limit, 20*time.Second)
	return checker{"registers", func(ops []history.Op, f *findings) { checkRegisters(ops, f, o) }}
}

// registerResult is porcupine's result for one register.
type registerResult struct {
	result porcupine.CheckResult
	ops    []*history.Op // if result is Illegal: a few operations that show it
	err    error         // from writing the diagram
}

func checkRegisters(ops []history.Op, f *findings, o RegisterOptions) {
	registers := groupByKey(ops, f, history.Read, history.Write, history.CAS)
	for i := range ops { // remove the keys that are not registers
		if k := ops[i].Kind; k != history.Txn && k != history.Incr {
			continue
		}
		for _, w := range writesOf(&ops[i]) {
			f.ops -= len(registers[w.key])
			delete(registers, w.key)
		}
	}
	names := sortedKeys(registers)
	results := make([]registerResult, len(names))
	var wait sync.WaitGroup
	running := make(chan struct{}, runtime.GOMAXPROCS(0)) // limits concurrent checks
	for i, name := range names {
		running <- struct{}{}
		wait.Go(func() {
			results[i] = checkRegister(name, registers[name], o)
			<-running
		})
	}
	wait.Wait()
	for i, name := range names {
		r := &results[i]
		switch r.result {
		case porcupine.Ok:
		case porcupine.Illegal:
			last := r.ops[len(r.ops)-1]
			kind, description := classifyAnomaly(last, registers[name])
			f.report(kind, evidence(r.ops...),
				"Register %s: %s", name, description)
		default:
			f.markUndecided("register %s: the check of %d operations did not finish within %v",
				name, len(registers[name]), o.Limit)
		}
		if r.err != nil {
			f.markUndecided("register %s: write the diagram: %v", name, r.err)
		}
	}
}

func checkRegister(name keyID, ops []*history.Op, o RegisterOptions) (r registerResult) {
	model := registerModel()
	searched := registerOperations(ops, math.MaxInt64)
	r.result = porcupine.CheckOperationsTimeout(model, searched, o.Limit)
	if r.result != porcupine.Ok && o.HTML != "" {
		_, info := porcupine.CheckOperationsVerbose(model, searched, o.Limit)
		file := filepath.Join(o.HTML, "register-"+fileName(name)+".html")
		r.err = porcupine.VisualizePath(model, info, file)
	}
	if r.result == porcupine.Illegal {
		r.ops = shrinkRegister(ops)
	}
	return r
}

func fileName(name keyID) string {
	s := strings.TrimPrefix(name.tenant+"-"+name.key, "-")
	return regexp.MustCompile(`[^A-Za-z0-9._-]+`).ReplaceAllString(s, "-")
}

// classifyAnomaly names and describes the anomaly. last is the operation whose response made the history
// non-linearizable. ops holds all operations of the register.
func classifyAnomaly(last *history.Op, ops []*history.Op) (name, description string) {
	writer := slices.IndexFunc(ops, func(o *history.Op) bool {
		return o.Kind != history.Read && o.Arg == last.Result
	})
	switch {
	case last.Kind == history.CAS:
		return "wrong-cas", "the outcome of a compare-and-set cannot be explained"
	case last.Kind != history.Read:
		return "not-linearizable", "no order of these operations explains their results"
	case last.Result == "":
		return "lost-write", "a read saw nothing, although something had been written"
	case writer < 0:
		return "phantom-read", "a read saw a value that no operation wrote"
	case ops[writer].Type == history.Fail:
		return "refused-write", "a read saw a write that had been refused"
	case unmatched(ops[writer]):
		return "refused-write", "a read saw a compare-and-set that had not matched"
	case ops[writer].Invoke > last.Return:
		return "future-read", "a read saw a value that was written only later"
	}
	return "stale-read", "a read saw a value that had been replaced"
}

// registerStep is the step function of porcupine's model of a register. state is the register's value, input is the
// operation, and output is true if the client got a response.
func registerStep(state, input, output any) (legal bool, next any) {
	o, answered := input.(*history.Op), output.(bool)
	switch {
	case o.Kind == history.Read:
		return o.Result == state, state
	case o.Kind == history.Write:
		return true, o.Arg
	case o.Expect == state: // a compare-and-set that matches
		return !answered || o.Result == "true", o.Arg
	}
	return !answered || o.Result != "true", state
}

func registerModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: registerStep,
		DescribeOperation: func(input, _ any) string {
			o := input.(*history.Op)
			return fmt.Sprintf("%s(%s %s) -> %s %s", o.Kind, o.Expect, o.Arg, o.Type, o.Result)
		},
	}
}

// registerOperations converts operations for porcupine, as they were known at the time cutoff: an operation that had
// not returned by then has an unknown outcome. It leaves out refused operations, reads without a response, and
// operations that begin after cutoff.
func registerOperations(ops []*history.Op, cutoff int64) (out []porcupine.Operation) {
	for _, o := range ops {
		answered := o.Type == history.OK && o.Return <= cutoff
		op := porcupine.Operation{
			ClientId: o.Client, Input: o, Output: answered, Call: o.Invoke, Return: o.Return}
		if !answered {
			op.Return = math.MaxInt64
		}
		if mayHaveHappened(o) && o.Invoke <= cutoff && (answered || o.Kind != history.Read) {
			out = append(out, op)
		}
	}
	return out
}
