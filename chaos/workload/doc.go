// Package workload defines the operations of the clients in a run, once for all ways of running: the simulator, real
// processes, a live cluster. A Workload draws random operations, and Exec carries one operation out on a Store.
//
//	register     reads, writes and compare-and-sets of single keys, with a few clients for each key
//	monotonic    one client writes increasing values, the others read them
//	set          elements under keys of their own, all read at one timestamp
//	counter      additions on condition that the counter is unchanged
//	streams      records numbered without gaps, resent under the same id while the outcome is unknown
//	bank         transfers between accounts, reads of all accounts
//	list-append  transactions of several steps on lists, which show the order of the appends
//	write-skew   the same, but each transaction reads all lists and appends to one
//	snapshot     list-append under snapshot isolation
//	fork         single writes of keys that are far apart, reads of all of them at one timestamp
//	canary       several tenants run register, set and streams on the same names, and scan the ends of their keys
//	messenger    the mix of a messenger's back end: sends, resends, read cursors of several devices,
//	             pulls, the latest page, inboxes, membership, edits of two keys, presence that expires
//
// A workload reads no clock, opens no connection, and draws only from the random source that it is given, so a
// simulation can replay it. Package load runs workloads in real time.
//
// The life of one operation. (1) Draw creates it; its key is replaced by a new one after a number of operations. (2)
// The runner sets the client's number and the times, and calls Exec. (3) Ended reports the result to the workload.
// (4) After the run Final reads everything, and package judge chooses the checkers by the kinds of
// the operations.
//
// Invariants.
//   - I1. Keys, streams and values begin with Options.Prefix, and no value is written twice. Exceptions: the balances
//     of bank, the values of counters and cursors, and list elements, which are unique only in their workload.
//   - I2. Draw, Ended and Final depend only on the random source and on the sequence of results that Ended got, not
//     on map order or a clock.
//   - I3. An error is a certain failure, unless it is an *rpcerr.AmbiguousError.
//   - I4. The operations of Setup can be repeated, even if an earlier attempt takes effect late.
//
// Goroutines and locks: none. A workload must be called from one goroutine at a time. How to test it: go test
// ./chaos/workload/... runs each workload on a correct store (workloadtest), where it must pass, and on stores with one
// fault each, which the checkers named in the test must detect.
package workload
