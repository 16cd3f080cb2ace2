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

// Broken panics with the formatted message, which should describe the bad state. Broken takes no condition: the caller
// tests the invariant in an if statement, so that the arguments are evaluated only on failure.
func Broken(format string, args ...any) {
	panic(fmt.Sprintf("invariant: %s", fmt.Sprintf(format, args...)))
}
