// Package raftstoretest runs a cluster of stores in one process, for tests of raftstore and of the packages above it.
//
// A Cluster has real engines on in-memory file systems that track which bytes are synced, and a Network that can be
// cut. Raft's messages are encoded and decoded as on a real network. Range snapshots go through gRPC over in-memory
// connections. Crash stops a store and leaves its disk as a power loss would; Stop shuts it down cleanly; Start starts
// it again.
//
// A Writer writes numbered values, one at a time, and records the acknowledged numbers. CheckReplica uses these records
// to verify that a replica has not skipped an acknowledged write. CheckDisk checks an engine's records without a
// running store: logs have no holes, each applied index lies inside its log, and all data lies in a range.
//
// Every goroutine belongs to the Cluster and ends with the test. Tests wait by polling with a deadline (Wait).
package raftstoretest
