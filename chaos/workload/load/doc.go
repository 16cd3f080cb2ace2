// Package load runs the clients of workloads in real time on real stores, and records their operations and the results.
// The simulator does the same in virtual time. Probe measures for how long a cluster acknowledges no writes.
//
// After an operation of unknown outcome a client continues under a new client number. Stop does not cancel operations
// but waits for their results, so that the harness itself causes no unknown outcome.
package load
