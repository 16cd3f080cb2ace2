// Package workloadtest provides an in-memory cluster for testing workloads. The cluster is either correct or has
// injected faults (see Faults). A workload must pass on the correct cluster, even if some outcomes are unknown, and
// its checkers must detect the faults that it is designed for. The cluster keeps all versions with their timestamps. It
// has no ranges, and ignores the options that no workload uses.
package workloadtest
