// Package invariant provides assertions. A broken invariant is a bug, so the process panics before the bad state can
// reach a disk or a client. The package is PURE: it uses no I/O, clocks or goroutines.
//
// A check that takes constant time runs in every build. A check that walks over a structure is guarded by Costly:
//
//	if invariant.Costly {
//		c.checkCounts()
//	}
package invariant

import "fmt"

// Broken panics with a description of the state. The caller tests the condition, so the arguments cost nothing while
// the invariant holds.
func Broken(format string, args ...any) {
	panic(fmt.Sprintf("invariant: %s", fmt.Sprintf(format, args...)))
}
