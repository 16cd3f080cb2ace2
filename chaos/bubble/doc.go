// Package bubble runs a cluster of real nodes in one process, with an in-memory network and in-memory disks. Each node
// is kv/node.Run with all its goroutines, gRPC and Pebble. The nodes run in the virtual time of testing/synctest, which
// calls such an isolated group of goroutines a bubble. The package's tests find data races, deadlocks, and leaked
// timers and goroutines. Minutes of virtual time pass in seconds.
//
// A run cannot be repeated exactly: Go chooses which goroutine runs next and which of two timers due at the same time
// fires first. A failure leaves only its log and its goroutine dump. Package sim repeats a run from its seed; package
// proc runs real processes with real clocks.
//
// The life of a scenario, which is one test:
//  1. Each test runs the test binary again, to get a process of its own. This is needed because some libraries keep
//     channels in global state, and a channel created in one bubble must not be used in another.
//  2. In the bubble, New starts the nodes of a Cluster, each with a Host on the Network and a file system that can
//     simulate a crash.
//  3. A live.Session runs the workloads. All their clients share a Host of their own. Meanwhile the scenario cuts
//     links, cuts the power, stops and starts nodes, replaces a node's directories, skews clocks, or runs other
//     clusters on the same network.
//  4. The scenario ends all faults, and the session reads all data back and checks the history.
//  5. Close stops all clients and nodes. synctest fails the test if a goroutine is left.
//
// Invariants.
//   - I1. A node that loses power cannot acknowledge a write that its disk has lost. To ensure this, PowerLoss first
//     takes the node's host off the network, then replaces the disk by a copy with only the synced data, and then
//     cancels the node's goroutines.
//   - I2. Nothing in a bubble waits for the real world: no connection is real, and no lock is held while a goroutine
//     waits.
//
// Goroutines and locks. Network.mu guards the whole network and is never held during a wait. Cluster belongs to the
// test's goroutine.
//
// How to test it: make bubble, or go test -race ./chaos/bubble -run NAME -v for one scenario. Its log names the number of
// the stores' workers, one or eight; VIPKV_BUBBLE_WORKERS sets it.
//
// Decided in ADR 0010 (ways of running).
package bubble
