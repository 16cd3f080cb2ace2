//go:build !assertions && !race && !chaos

package invariant

// Costly is false in this build, so the compiler drops the costly checks.
const Costly = false
