package sandbox

import "golang.org/x/sys/unix"

// onMainThread reports whether this is the process's first thread, which cannot end before the process.
func onMainThread() bool { return unix.Gettid() == unix.Getpid() }
