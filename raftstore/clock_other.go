//go:build !linux

package raftstore

import "time"

// canMeasureSuspend is false on systems other than Linux. There, Go's clock may stop while the machine is suspended, as
// it does on a Mac. A lease could then outlast the followers' promises, so leaders have no leases.
const canMeasureSuspend = false

// suspendedTime returns 0: see canMeasureSuspend.
func suspendedTime() time.Duration { return 0 }
