//go:build !linux

package raftstore

import "time"

// canMeasureSuspend is false: Go's clock stands still while a Mac sleeps. So leaders have no leases on these systems.
const canMeasureSuspend = false

// suspendedTime returns 0: see canMeasureSuspend.
func suspendedTime() time.Duration { return 0 }
