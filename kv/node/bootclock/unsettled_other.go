//go:build !linux

package bootclock

// Unsettled is false, because only Linux is asked for the state of its clock.
func Unsettled() bool { return false }
