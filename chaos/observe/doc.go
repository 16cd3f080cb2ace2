// Package observe reads the state of a running cluster through its admin API, and waits for conditions on that state.
// It starts no nodes and injects no faults. The clusters of packages bubble, proc and machine embed a View. Package
// live has only the addresses of an existing cluster, so it uses the package-level functions instead.
//
// Decided in ADR 0010 (ways of running).
package observe
