//go:build !chaos

package fault

// Built reports whether this build has probes, quirks and fault points (package point). It needs the tag `chaos`.
const Built = false
