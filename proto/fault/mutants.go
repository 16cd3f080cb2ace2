//go:build chaos

package fault

// mutants lists the mutants of this build. When package chaos/mutants builds a binary with mutants, it replaces this
// file.
func mutants() []string { return nil }
