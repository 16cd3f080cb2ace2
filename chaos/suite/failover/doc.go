// Package failover measures how long writes stall after each kind of machine failure, for docs/reference/failover.md.
//
// In one trial, clients write 20 times a second to one key in each of several ranges, with the SDK's default settings.
// At a random time a fault is injected (package machine). The fault lasts until writes succeed steadily, but at most
// for Bench.Hold. A mode can set a fixed duration instead (Mode.Duration).
//
// Some modes run transactions or watches instead (load.StartTxnProbe, load.StartWatchProbe). A commit or a delivered change
// then counts as an acknowledged write.
//
// The result of a trial is its gap: the longest time during the fault in which some key had no acknowledged write. If
// the gap has not ended when the fault ends, the table shows it as a lower bound, such as "> 14.90 s". For comparison,
// the table also shows the gap in the seconds before the fault, which indicates how busy the host is.
//
// The package does not check the gaps against limits. It only checks that the fault had an effect and that the cluster
// becomes healthy again.
//
// How to test it: go test ./chaos/suite/failover tests the computations; make failover measures.
package failover
