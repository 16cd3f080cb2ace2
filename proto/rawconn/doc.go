// Package rawconn reads and writes TCP connections without telling Go's scheduler.
//
// An ordinary system call may block, so it wakes the runtime's monitor thread, which then polls every 20 microseconds until the
// process is idle again. On a calm node, that happens for nearly every message. But Go's sockets never block: a call that cannot
// proceed fails at once, and the goroutine then waits in the network poller. So their calls need no monitor.
//
// But the monitor also interrupts goroutines that compute for long, and in an idle process it sleeps until the next timer. If a
// message began such work, other goroutines could wait for up to a minute. So calls are raw only while a short timer of their Group
// is pending. The first call after its end starts the next timer, and is an ordinary one.
package rawconn
