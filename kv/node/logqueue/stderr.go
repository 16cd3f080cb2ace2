package logqueue

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// UnblockStderr makes writes to standard error fail instead of waiting for its reader, and returns a file for the same output
// whose writes wait. The process must use that file from then on, behind a Queue.
//
// Go's runtime writes the report of a panic or a fatal signal straight to standard error, after it has stopped all goroutines.
// If that write waited, the process would neither work nor exit. Now it loses the parts for which the reader has no room.
func UnblockStderr() (*os.File, error) {
	info, err := os.Stderr.Stat()
	if err != nil {
		return nil, err
	} else if info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket|fs.ModeCharDevice) == 0 {
		return os.Stderr, nil // a file has no reader to wait for
	}
	// Other processes may share the open file, and with it the flag. Only Linux can open it anew, and only if it is no socket.
	fd, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	switch {
	case err == nil:
		err = unix.Dup2(fd, syscall.Stderr)
	case info.Mode()&fs.ModeCharDevice != 0:
		return os.Stderr, nil // the flag would outlast the process, and confuse the terminal's shell
	default:
		if fd, err = unix.FcntlInt(uintptr(syscall.Stderr), unix.F_DUPFD_CLOEXEC, 0); err == nil {
			err = unix.SetNonblock(fd, true)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("keep standard error from blocking: %w", err)
	}
	return os.NewFile(uintptr(fd), os.Stderr.Name()), nil // Go's poller waits for room
}
