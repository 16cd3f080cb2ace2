// Package load runs the clients of workloads in real time on real stores, and records their operations and the results.
// The simulator does the same in virtual time. Probe measures for how long a cluster acknowledges no writes.
//
// After an operation of unknown outcome a client continues under a new client number. Stop waits for the operations in
// flight. It does not cancel them, because that would cause further unknown outcomes.
package load
