// Package workload defines the operations of the clients in a run. The simulator, tests with real processes and live
// clusters all use the same workloads. A Workload draws (generates) random operations, and Exec executes one operation
// on a Store. The workloads are:
//
//	register     reads, writes and compare-and-sets of single keys, with a few clients for each key
//	monotonic    one client writes increasing values, the others read them
//	set          adds elements, each under its own key, and reads all of them at one timestamp
//	counter      increments by a read and a conditional write
//	streams      appends records, resends them under the same id while the outcome is unknown, reads whole streams
//	bank         transfers between accounts, reads of all accounts
//	list-append  transactions that read and append to lists; the lists show the order of the transactions
//	write-skew   like list-append, but each transaction reads all lists and appends to one
//	snapshot     list-append under snapshot isolation
//	fork         writes keys that are far apart one by one, and reads all of them at one timestamp
//	canary       several tenants run register, set and streams on the same keys, and scan their first and last keys
//	messenger    the operations of a messaging application: sending and resending messages, marking them as read,
//	             fetching pages of messages and inboxes, membership, edits, and an online status that expires
//	conversations  users join and leave streams with members, send, edit and recall messages, mark them as read, and
//	             list their inboxes; their devices follow by Sync alone, some after a long pause
//
// A workload reads no clock, opens no connection, and draws only from the random source that it is given, so a
// simulation can replay it. Package load runs workloads in real time.
//
// The life of one operation:
//  1. Draw creates the operation. Most workloads move on to a new key after a number of operations, so that the
//     history of each key is cheap to check.
//  2. The runner (package load or the simulator) sets the client's number and the times, and calls Exec.
//  3. The runner passes the result to Ended.
//  4. After the run, the operations from Final read all data, and package judge checks the history.
//
// Invariants.
//   - I1. Keys, streams and values begin with Options.Prefix, and no value is written twice. Balances, counters and
//     cursors are exempt, because they are plain numbers. List elements are unique only within their workload.
//   - I2. Draw, Ended and Final depend only on the random source and on the sequence of results that Ended got, not
//     on map order or a clock.
//   - I3. An error means that the operation had no effect, unless the error is an *rpcerr.AmbiguousError.
//   - I4. The operations of Setup can be repeated, even if an earlier attempt takes effect late.
//
// Goroutines and locks: none. A workload must be called from one goroutine at a time. How to test it: go test
// ./chaos/workload/... runs each workload on a correct store (workloadtest), where it must pass, and on stores with one
// injected fault each. The test names the checkers that must detect each fault.
package workload
