// Package invariant reports states that the code rules out. Such a state is a bug, so it ends the process before it can
// reach a disk or a client. It is PURE.
//
// A check that takes constant time runs in every build. A check that walks over a structure stands behind Costly:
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
