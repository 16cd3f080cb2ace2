package judge

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/check"
	"github.com/vipkv/vipkv/chaos/check/cycle"
	"github.com/vipkv/vipkv/chaos/history"
)

// Options are the options of All. The zero value requires strict serializability, at least one acknowledged
// operation, and that every fault had a visible effect.
type Options struct {
	// Level is the isolation level to check. Default cycle.StrictSerializable.
	Level cycle.Level
	// MinOK is the minimum number of acknowledged operations. With fewer, the history proves nothing, and check.Guard
	// returns the outcome check.Void. Default 1.
	MinOK int
	// Dump is the final state of the store. If it is not nil, All compares the history with this state, and resolves
	// operations of unknown outcome (see check.Audit).
	Dump *check.Dump
	// RegisterLimit is the time limit for checking that one register is linearizable. Default 20 s.
	RegisterLimit time.Duration
	// HTML is the directory for HTML diagrams of the register histories that do not pass the check. If
	// it is empty, no diagrams are written.
	HTML string
}

// All checks a history and returns the verdicts in this order: check.Guard, check.Audit if o.Dump
// is set, the checkers that span all workloads, and the checkers of each workload.
func All(ops []history.Op, faults []history.Fault, o Options) []check.Verdict {
	verdicts := []check.Verdict{check.Guard(ops, faults, max(1, o.MinOK))}
	if o.Dump != nil {
		var v check.Verdict
		v, ops = check.Audit(ops, o.Dump)
		verdicts = append(verdicts, v)
	}
	for _, c := range globalCheckers(ops, o) {
		verdicts = append(verdicts, c.Check(ops))
	}
	byWorkload := map[string][]history.Op{}
	for i := range ops {
		w := ops[i].Workload
		byWorkload[w] = append(byWorkload[w], ops[i])
	}
	for _, w := range slices.Sorted(maps.Keys(byWorkload)) {
		for _, c := range workloadCheckers(traitsOf(byWorkload[w]), o) {
			v := c.Check(byWorkload[w])
			v.Workload = w
			verdicts = append(verdicts, v)
		}
	}
	if len(verdicts) == 1 { // only the verdict of check.Guard
		verdicts = append(verdicts, check.Verdict{Checker: "judge", Outcome: check.Void, Ops: len(ops),
			Reason: "no checker applies to these kinds of operations"})
	}
	return verdicts
}

// Passed reports whether every verdict is a pass.
func Passed(verdicts []check.Verdict) bool { return Err(verdicts) == nil }

// Err joins the errors of all verdicts that are not a pass. It returns nil if all have passed.
func Err(verdicts []check.Verdict) error {
	var errs []error
	for _, v := range verdicts {
		if err := v.Err(); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", v.Workload, err))
		}
	}
	return errors.Join(errs...)
}

// globalCheckers returns the checkers that judge all workloads together.
func globalCheckers(ops []history.Op, o Options) (checkers []check.Checker) {
	tenants := map[string]bool{}
	hasTimestamps := false
	for i := range ops {
		tenants[ops[i].Tenant] = true
		hasTimestamps = hasTimestamps || ops[i].Version != 0 || ops[i].At != 0
	}
	if hasTimestamps {
		checkers = append(checkers, check.NewTimestamps(check.TimestampOptions{
			Snapshot: o.Level == cycle.SnapshotIsolation,
		}))
	}
	if len(tenants) > 1 {
		checkers = append(checkers, check.NewTenants())
	}
	return checkers
}

// traits summarizes a workload's operations, for choosing its checkers.
type traits struct {
	kinds         map[history.Kind]bool // the kinds of operations that occur
	transfers     bool                  // a transaction has several increments
	lists         bool                  // a transaction appends to a list
	multiKeyReads bool                  // a read-only transaction has several reads
	snapshot      bool                  // a transaction uses snapshot isolation
}

func traitsOf(ops []history.Op) traits {
	t := traits{kinds: map[history.Kind]bool{}}
	for i := range ops {
		o := &ops[i]
		t.kinds[o.Kind] = true
		if o.Kind != history.Txn {
			continue
		}
		parts := map[history.Part]int{}
		for k := range o.Txn {
			parts[o.Txn[k].Part]++
		}
		t.transfers = t.transfers || parts[history.PartIncr] > 1
		t.lists = t.lists || parts[history.PartAppend] > 0
		t.snapshot = t.snapshot || o.Way == history.Snapshot
		reads := parts[history.PartRead]
		t.multiKeyReads = t.multiKeyReads || reads > 1 && reads == len(o.Txn)
	}
	return t
}

func (t *traits) hasAny(kinds ...history.Kind) bool {
	return slices.ContainsFunc(kinds, func(k history.Kind) bool { return t.kinds[k] })
}

// workloadCheckers returns the checkers for one workload.
func workloadCheckers(t traits, o Options) (checkers []check.Checker) {
	add := func(applies bool, c ...check.Checker) {
		if applies {
			checkers = append(checkers, c...)
		}
	}
	// In a workload with transfers, plain writes set the initial balances, and the bank checker judges them.
	registers := t.hasAny(history.Write, history.CAS) && !t.transfers
	add(registers, check.NewRegisters(check.RegisterOptions{Limit: o.RegisterLimit, HTML: o.HTML}))
	add(t.hasAny(history.Append, history.Stream), check.NewStreams())
	add(t.hasAny(history.Add, history.Set), check.NewSets())
	add(t.hasAny(history.Incr, history.Count), check.NewCounter())
	add(t.transfers, check.NewBank())
	if t.snapshot {
		o.Level = cycle.SnapshotIsolation
	}
	add(t.lists, cycle.New(o.Level))
	add(t.multiKeyReads && !t.lists, check.NewLongFork())
	add(t.multiKeyReads && !t.lists || t.hasAny(history.Set), check.NewCausalReverse())
	add(t.hasAny(history.Write, history.CAS, history.Incr, history.Stream, history.Txn),
		check.NewMonotonic())
	add(t.hasAny(history.Advance, history.Pull, history.Inbox), check.NewMessenger())
	add(t.hasAny(history.Join, history.Send, history.Members, history.Sync), check.NewConversations())
	add(t.hasAny(history.Touch, history.Peek), check.NewPresence())
	return checkers
}
