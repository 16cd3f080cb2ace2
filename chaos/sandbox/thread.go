package sandbox

import "runtime"

// InThread runs f in an OS thread of its own, and waits for it. The thread ends when f returns. So changes to the
// thread, such as entering a namespace or a control group, last only for f and for the processes that it starts.
func InThread(f func() error) error {
	done := make(chan error, 1)
	go func() { // ends with f
		runtime.LockOSThread()
		if onMainThread() {
			done <- InThread(f) // gets another thread, because the main thread is locked
			runtime.UnlockOSThread()
			return
		}
		done <- f() // not unlocked, so that the runtime ends the thread with the goroutine
	}()
	return <-done
}
