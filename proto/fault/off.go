//go:build !chaos

package fault

// Built is false: this build has no probes, quirks or fault points (package point).
const Built = false
