package logqueue

import (
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// UnblockStderr makes writes to standard error fail instead of waiting for its reader, and returns a file for the same output
// whose writes wait. The process must use that file from then on, behind a Queue.
//
// Go's runtime writes the report of a panic or a fatal signal straight to standard error, after it has stopped all goroutines.
// If that write waited, the process would neither work nor exit. Now it loses the parts for which the reader has no room.
//
// It leaves three outputs alone: a file, which has no reader to wait for; a terminal, whose small buffer would lose most of each
// report; and an open file that other processes may share, because their writes would fail too.
func UnblockStderr(getenv func(string) string) (*os.File, error) {
	info, err := os.Stderr.Stat()
	if err != nil {
		return nil, err
	} else if info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) == 0 {
		return os.Stderr, nil
	}
	// The flag belongs to the open file. Only Linux can open that anew, and only if it is no socket.
	fd, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	switch {
	case err == nil:
		err = unix.Dup2(fd, syscall.Stderr)
	case !isMainProcess(getenv):
		return os.Stderr, nil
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

// isMainProcess reports whether this is the main process of a container or a service, whose output was opened for it alone.
// Before version 248, systemd does not set the variable.
func isMainProcess(getenv func(string) string) bool {
	return os.Getpid() == 1 || os.Getppid() == 1 || getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid())
}
