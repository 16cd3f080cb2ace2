//go:build chaos

package fault

import (
	"fmt"
	"slices"
	"sync/atomic"
)

// Built reports whether this build has probes, quirks and fault points (package point). It needs the tag `chaos`.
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

// On reports whether the named mutant is on. Its only callers are the patches of package chaos/mutants.
func On(name string) bool {
	v, _ := enabled.Load().(string)
	return v != "" && v == name
}
