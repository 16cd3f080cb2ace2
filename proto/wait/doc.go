// Package wait abstracts sleeping, timeouts and starting goroutines behind the Scheduler interface. Production code
// uses Real, which is backed by Go's clock and goroutines; a nil Scheduler in a Config means Real. The simulator
// provides a Scheduler that runs coroutines in virtual time, so that blocking code runs in the simulator unchanged.
//
// A Scheduler does not tell the time. Code that needs the time gets it from another field of its Config, such as NowMs.
//
// To test: go test ./proto/wait.
package wait
