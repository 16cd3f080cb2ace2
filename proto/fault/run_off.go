//go:build !chaos

package fault

// Reached does nothing in this build.
func Reached(Probe) {}

// Sometimes does nothing in this build. The caller still evaluates the condition, so the condition must be cheap and
// free of side effects.
func Sometimes(Probe, bool) {}

// Buggify returns false: this build has no quirks.
func Buggify(Quirk) bool { return false }

// Draw returns nil in this build.
func Draw(uint64) []Quirk { return nil }

// Begin does nothing in this build.
func Begin(uint64, []Quirk) {}

// End returns nil in this build.
func End() (map[Probe]int, map[Quirk]int) { return nil, nil }
