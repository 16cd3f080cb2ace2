// Package workloadtest is an in-memory cluster that is correct, or has one kind of fault. A workload must pass on the
// correct cluster, even if some outcomes are unknown, and must detect the faults that it targets. The cluster keeps
// all versions with their timestamps. It has no ranges, and ignores the options that no workload uses.
package workloadtest
