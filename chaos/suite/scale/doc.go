// Package scale measures what a call costs as nodes, ranges, CPUs and distances grow. Processes on one machine cannot show
// that, because they share its CPUs. So a Cluster has real nodes in virtual time (package bubble), where computing takes
// no time. It counts packets, bytes, Raft messages, round trips and the CPU time of the process.
//
// How to run it: make bench CASE=scale. make costs compares the stable counts of small clusters with the allowed ones.
// docs/internals/benchmarks.md has the method.
package scale
