//go:build assertions || race || chaos

package invariant

// Costly is true in builds for tests: with the race detector, or with the tag assertions or chaos.
const Costly = true
