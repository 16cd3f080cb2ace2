package erasures

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// widenPipe lets r hold a whole block, if it is a pipe. With the usual 64 KiB, its two ends mostly wait for each other.
func widenPipe(r io.Reader) {
	f, ok := r.(*os.File)
	if !ok {
		return
	}
	if raw, err := f.SyscallConn(); err == nil {
		// Any other file refuses this, and so may a limit of the system. That costs only time.
		_ = raw.Control(func(fd uintptr) { _, _ = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, spoolBlockBytes) })
	}
}
