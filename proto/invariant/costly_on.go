//go:build assertions || race || chaos

package invariant

// Costly enables the expensive checks. It is true with the race detector or the build tag `assertions` or `chaos`.
const Costly = true
