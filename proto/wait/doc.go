// Package wait abstracts sleeping, timeouts and starting goroutines behind the Scheduler interface. Production code
// uses Real, which is backed by Go's clock and goroutines. The simulator provides a Scheduler that runs coroutines in
// virtual time, so that blocking code runs in the simulator unchanged.
//
// Other packages take a Scheduler in their Config, where nil means Real. A Scheduler does not report the current time;
// those packages get the time from another field of their Config, such as NowMs.
//
// The package also has three helpers for concurrent tasks: Attempts, KeyWaiters and Turns. A task is a goroutine or, in
// the simulator, a coroutine.
//
// To test: go test ./proto/wait.
package wait
