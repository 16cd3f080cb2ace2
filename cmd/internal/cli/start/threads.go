package start

import (
	"os"
	"runtime"
)

// threadsMin is the number of threads that run goroutines on a small machine.
const threadsMin = 4

// addThreads gives a small machine more threads than CPUs, unless the environment sets their number. Go lets a goroutine
// run for 10 ms while others wait, so two large requests would stop all small ones. The kernel prefers threads that have
// just woken.
func addThreads() {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	if now := runtime.GOMAXPROCS(0); threadsFor(runtime.NumCPU(), now) != now {
		runtime.GOMAXPROCS(threadsFor(runtime.NumCPU(), now))
	}
}

// threadsFor returns the number of threads, given the one that Go has chosen. If that is below the number of CPUs, a
// container has a CPU limit, which more threads would only use up sooner.
func threadsFor(cpus, chosen int) int {
	if chosen < cpus {
		return chosen
	}
	return max(chosen, min(2*cpus, threadsMin))
}
