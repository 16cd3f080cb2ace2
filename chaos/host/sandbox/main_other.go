//go:build !linux

package sandbox

// Main runs the program without a sandbox, because only Linux has namespaces.
func Main(run func() int) int { return runOutside(run, "this is not Linux") }
