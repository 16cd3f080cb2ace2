package bootclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// uptimeMax is the uptime after which an unsynchronised machine is taken to have no NTP.
const uptimeMax = 5 * time.Minute

// Unsettled reports whether the machine has just booted, and the kernel says that nothing has synchronised its clock yet.
func Unsettled() bool {
	var uptime unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) != nil || time.Duration(uptime.Nano()) > uptimeMax {
		return false
	}
	var state unix.Timex // without Modes, the call only reads
	_, err := unix.Adjtimex(&state)
	// Not all daemons clear STA_UNSYNC, but they lower the error from its initial 16 s.
	return err == nil && time.Duration(state.Maxerror)*time.Microsecond >= 16*time.Second
}
