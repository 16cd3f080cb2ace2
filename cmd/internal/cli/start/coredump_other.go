//go:build unix && !linux

package start

import "golang.org/x/sys/unix"

// forbidCoreDumps keeps the kernel from writing this process's memory anywhere when the process crashes.
func forbidCoreDumps() error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}) }
