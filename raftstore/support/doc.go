// Package support detects failures between pairs of stores, with one series of heartbeats per pair instead of one per
// range. A store that answers a heartbeat promises to support the sender for some time, that is, to treat it as alive.
// These promises let leaders hold leases, and let idle ranges stop sending Raft heartbeats (ADR 0007). The package is
// PURE (no I/O, clocks or goroutines): the caller passes the time in, and sends the messages.
//
// The package knows nothing about ranges. Package replica decides what support means for a range.
//
// # The life of support
//
//  1. Store A needs the support of store B (Table.Request). From then on, Table.Advance returns heartbeats for B, at
//     least four in each period of length Config.Promise.
//  2. B answers the first heartbeat without a promise, because B does not know yet whether its answers reach A.
//  3. A's next heartbeat says that A gets answers. B begins an epoch, which is one uninterrupted period of support, and
//     names the epoch in its answer. Whenever another heartbeat arrives, B renews its promise: the epoch then lasts for
//     Config.Promise from that moment.
//  4. B withdraws its support when the promise runs out, or when a heartbeat says that A gets no answers. So a network
//     cut in either direction ends the epoch.
//
// # Invariants
//
//   - I1. While View.Holds is true on A for an epoch, that epoch has not ended on B. To ensure this, A measures the
//     promise from the moment at which it sent the heartbeat. Also, because clocks differ in rate, A relies on the
//     promise for at most four fifths of the promised time (Config.leaseNs).
//   - I2. An epoch that has ended never begins again, not even after a restart.
//   - I3. Before A reports to B that it receives no answers, A stops relying on the current epoch. From then on it
//     ignores late answers to its earlier heartbeats.
//   - I4. A heartbeat or an answer has no effect if it arrives after a newer one. A restarted store also ignores
//     answers to the heartbeats that it sent before the restart.
//   - I5. Nothing is written to disk. A restarted store has therefore forgotten its promises. View.Starting is true for
//     as long as another store may still rely on one of them.
//
// # Ownership and tests
//
// A Table is not safe for concurrent use. A View is immutable. go test ./raftstore/support disconnects and pauses two
// stores, and checks I1 and I2 on a network that loses, repeats and reorders messages.
package support
