// Package failover measures how long writes stall after each kind of machine failure, and writes
// the table in docs/recovery.md.
//
// One trial: clients write in an open loop, 20 writes a second to one key in each of several ranges, with the SDK's
// default settings. At a random time a fault is injected (package machine). It lasts until writes succeed steadily, but
// at most for Bench.Hold. The gap is the longest time without an acknowledgement on one key, from the start of the
// fault to its end, over all keys. If a gap is still open when the fault ends, the table shows a lower bound (">
// 14.90 s") instead of a duration. The table also shows the gap in the seconds before the fault, as a measure of the
// machine's load.
//
// It does not judge the gaps: it only checks that the fault had an effect and that the cluster becomes healthy again.
// docs/recovery.md has the budgets.
//
// How to test it: go test ./chaos/failover tests the computations; make failover measures.
package failover
