// Package mutants holds the mutants: deliberate bugs that the simulator (chaos/sim) and its checkers must find. A
// checker that finds a mutant is said to kill it. The product's source contains no mutants. Each mutant is a list of
// edits to that source. Write makes edited copies of the files, for the flag -overlay of the go command. One build with
// the tag chaos then contains all mutants, and each is off until fault.Enable turns it on:
//
//	go test -tags chaos -overlay "$(go run ./chaos/mutants/overlay)" ./chaos/sim -run TestMutants/two-changes
//
// To add a mutant, add a row to one of the tables of this package and run go test ./chaos/mutants. An edit names a
// function, a text that occurs once in it, and the text to compile instead. In the new text, MUTANT is a boolean
// expression that is true while this mutant is on:
//
//	{
//		Name:    "skip-condition",
//		Does:    "writes even if a condition does not hold",
//		Breaks:  "txn/mvcc: a conditional write needs its condition to hold",
//		Killers: []string{history, finalRead},
//		Focus:   "counter",
//		Edits: []Edit{
//			{"txn/mvcc.eval.condition", "actual != c.Version", "actual != c.Version && !MUTANT"},
//		},
//	},
//
// Keep the old text short, so that changes to nearby code rarely break the edit. The edits of different mutants must
// not overlap. Prefer a new text without line breaks, which keeps the line numbers. The new text can use package fault
// and the packages that its file imports.
//
// If a change to the product removes the text of an edit, make lint fails and names the mutant, the function and the
// text. Then update the edit, so that the mutant breaks the same rule as before.
//
// Decided in ADR 0010 (ways of running, mutants).
package mutants
