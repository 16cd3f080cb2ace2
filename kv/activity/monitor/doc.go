// Package monitor keeps a node's figures of the last six hours and its last slow calls, and merges those of all nodes
// for the service Monitor.
//
// Only the failed and slow calls are on disk (package calllog). It does not replace Prometheus for alerts or longer times.
//
//  1. Admission passes each call of a tenant to Monitor.Record, which adds it to the tallies of its method and its
//     tenant. A sample of the calls is timed by phase (package phase).
//  2. Every five seconds, Monitor.Run moves the tallies into a step of the history. The history holds ten minutes of
//     such steps, and six hours of steps of a minute.
//  3. Server asks each node for its steps, adds up the histograms, and only then computes percentiles.
//  4. Server.KeepCopies copies the steps of the next two members. Server reads a copy in place of a node that does not
//     answer, and a node that has restarted takes its past from one. This needs no quorum and writes nothing.
//
// Invariants:
//   - I1: The history takes at most 4 MiB. The less busy tenants of the oldest steps are dropped first. A node
//     has at most four copies, which have only the 20 busiest tenants of each step.
//   - I2: Record allocates nothing for a tenant, method and latency that it has seen in this or the previous step,
//     unless the call is slow or traced.
//   - I3: No key or value is kept, only a keyed hash.
//
// Record takes the lock of one shard. Run and readers take history.mu, after copies.mu if they take both. No lock is held across I/O.
package monitor
