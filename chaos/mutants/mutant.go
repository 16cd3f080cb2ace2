package mutants

import "slices"

// Mutant is one deliberate bug.
type Mutant struct {
	Name string
	Does string // the wrong behaviour
	// Breaks is the broken invariant. A label such as I5 refers to the doc.go of the named package, or else to that of
	// raftstore/replica.
	Breaks string
	// Killers lists the checkers of chaos/sim that can find the bug. If another checker fails first, the bug does not
	// count as found. For a bug that is too rare for the simulator, Killers is just ownTest.
	Killers []string
	// Focus names the workloads, script, faults, quirks and settings of chaos/sim that expose the bug, separated by
	// spaces. The search for the bug uses short runs with only these features (docs/internals/mutants.md). If Focus is empty, the
	// search uses ordinary runs.
	Focus string
	// ThreeNodes says that only lifecycle sequences on three nodes can find the bug.
	ThreeNodes bool
	// Needs lists the lifecycle actions that can expose the bug, in their order. HiddenBy lists those that must not come
	// between them. Both only decide which seeds are played first.
	Needs, HiddenBy []string
	Edits           []Edit // the changes to the source that introduce the bug
}

// Edit replaces a text in a function.
type Edit struct {
	In  string // folder.function or folder.type.method, such as txn/mvcc.eval.condition
	Old string // the text to replace; it must occur exactly once in the function
	New string // the replacement; it must contain MUTANT
}

// All lists all mutants.
func All() []Mutant {
	return slices.Concat(kvMutants(), evaluationMutants(), transactionMutants(), pastReadMutants(), watchMutants(),
		placementMutants(), replicaMutants(), leaseMutants(), engineMutants(), mergeMutants(), conversationMutants(), cacheMutants(),
		standbyMutants(), tableMutants(), Lifecycle())
}

// Simulated lists the mutants that chaos/sim must find.
func Simulated() []Mutant {
	return slices.DeleteFunc(All(), func(m Mutant) bool {
		return slices.Contains(m.Killers, ownTest) || slices.Contains(m.Killers, lifecycle)
	})
}

// ownTest in Mutant.Killers means that the simulator does not have to find the bug. Instead, the test TestMutants of
// the mutated package must find it.
const ownTest = "own-test"

// lifecycle in Mutant.Killers means that the test TestMutants of chaos/suite/lifecycle must find the bug.
const lifecycle = "lifecycle"

// The names of the checkers of chaos/sim. "history" matches the checker of any workload.
const (
	boot         = "boot"
	clearText    = "clear-text"
	completeness = "leader-completeness"
	equality     = "replica-equality"
	evalTerm     = "eval-term"
	fatal        = "fatal"
	feeds        = "feeds"
	finalRead    = "final-read"
	history      = "history"
	invariant    = "invariant"
	leader       = "one-leader"
	leases       = "leases"
	leftovers    = "leftovers"
	logPlace     = "log-place"
	matching     = "log-matching"
	panics       = "panic"
	past         = "past"
	reads        = "reads"
	rest         = "rest"
	rot          = "rot"
	script       = "script"
	sizes        = "sizes"
	spans        = "spans"
	stepDown     = "step-down"
	time         = "time"
	timestamps   = "timestamps"
	tombstones   = "tombstones"
	voters       = "voters"
)
