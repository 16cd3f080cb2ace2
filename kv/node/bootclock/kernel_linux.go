package bootclock

import (
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// uptimeMax is the uptime after which an unsynchronised machine is taken to have no NTP.
const uptimeMax = 5 * time.Minute

// JustBooted reports whether the machine has booted so recently that NTP may not have set its clock yet.
func JustBooted() bool {
	var uptime unix.Timespec
	return unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) == nil && time.Duration(uptime.Nano()) <= uptimeMax
}

// Probe reads the clock's state from the kernel, and discards it.
func Probe() error {
	_, err := unix.Adjtimex(&unix.Timex{})
	return err
}

// Unsettled returns a function that reports whether the kernel says that nothing has synchronised its clock yet. If the state
// cannot be read, that function logs a warning and returns false.
//
// A filter of system calls may kill the process that asks, as systemd's @system-service does, and a process cannot read its
// filter. So under any filter, probeInChild is called first. It must run Probe in a child process.
func Unsettled(probeInChild func() error, log *slog.Logger) func() bool {
	permitted := sync.OnceValue(func() error {
		if mode, err := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0); err == nil && mode == unix.SECCOMP_MODE_DISABLED {
			return nil
		}
		return probeInChild()
	})
	return func() bool {
		var state unix.Timex // without Modes, the call only reads
		err := permitted()
		if err == nil {
			_, err = unix.Adjtimex(&state)
		}
		if err != nil {
			log.Warn("cannot wait for NTP; allow the system call adjtimex, for example in the unit's SystemCallFilter", "error", err)
		}
		return err == nil && isUnsettled(state)
	}
}

// isUnsettled recognises the states that the kernel and the daemons set before a server has answered. STA_UNSYNC alone does not
// tell, because chrony without rtcsync never clears it.
func isUnsettled(state unix.Timex) bool {
	const (
		kernelErrorUs = 16_000_000
		ntpdErrorUs   = 16  // ntpd and NTPsec set it when they start, and mean seconds
		growthUs      = 500 // the kernel adds it to the maximum error each second
	)
	switch {
	case state.Maxerror >= kernelErrorUs:
		return true
	case state.Status&unix.STA_PLL == 0:
		return false
	}
	return state.Status&unix.STA_UNSYNC != 0 || state.Esterror == ntpdErrorUs && state.Maxerror%growthUs == ntpdErrorUs
}
