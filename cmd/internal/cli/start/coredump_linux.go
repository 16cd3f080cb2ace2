package start

import "golang.org/x/sys/unix"

// forbidCoreDumps keeps the kernel from writing this process's memory anywhere when the process crashes. The limit
// alone is not enough, because Linux ignores it when it pipes a dump to a program such as systemd-coredump.
func forbidCoreDumps() error {
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
}
