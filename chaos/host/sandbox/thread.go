package sandbox

import "runtime"

// InThread runs f in an OS thread of its own, and waits for it. The thread ends when f returns. So changes to the
// thread, such as entering a namespace or a control group, last only for f and for the processes that it starts.
func InThread(f func() error) error {
	done := make(chan error, 1)
	go func() { // ends with f
		runtime.LockOSThread()
		if onMainThread() {
			// The main thread cannot end. While it stays locked here, the nested call gets another thread.
			done <- InThread(f)
			runtime.UnlockOSThread()
			return
		}
		done <- f() // the thread stays locked, so the runtime ends it with the goroutine
	}()
	return <-done
}
