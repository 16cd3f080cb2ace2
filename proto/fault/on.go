//go:build chaos

package fault

import (
	"fmt"
	"slices"
	"sync/atomic"
)

// Built is true: this build has probes, quirks and fault points (package point).
const Built = true

// enabled holds the name of the mutant that is on, as a string.
var enabled atomic.Value

// Enable turns the named mutant on and all others off. An empty name turns all mutants off. It returns an error if this
// build does not have the mutant.
func Enable(name string) error {
	if name != "" && !slices.Contains(mutants(), name) {
		return fmt.Errorf("this build has no mutant %q: see go doc ./chaos/mutants", name)
	}
	enabled.Store(name)
	return nil
}

// On reports whether the named mutant is on. Only the code that package chaos/mutants patches in calls it.
func On(name string) bool {
	v, _ := enabled.Load().(string)
	return v != "" && v == name
}
