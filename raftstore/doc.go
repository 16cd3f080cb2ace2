// Package raftstore runs the Raft replicas of one store. The replication logic lives in replica.Core, a state machine
// without I/O. This package supplies its goroutines, timers, disk and network.
//
// # Terms
//
//   - A store is the data on one disk, kept in one storage engine. A range is a span of keys that forms one Raft group.
//   - A range's descriptor lists its span and replicas. Its epoch is the version of the descriptor.
//   - A worker is a goroutine that owns one Core, and with it a fixed share of the store's replicas.
//   - An event is a function that a worker calls with its Core. Other goroutines post events to the worker's inbox.
//   - Effects are the writes, messages and results that a Core returns to this package. A log step is an effect that
//     writes to the Raft logs. The log writer is the goroutine that carries out the log steps of all workers. Each worker has
//     an applier, the goroutine that writes the effects of its committed entries.
//   - A view is a point-in-time reader of the engine. A range snapshot is a Raft snapshot, sent as SSTables.
//   - A lease lets a leader serve reads without contacting a quorum. Leases are based on support: an assurance, renewed
//     by heartbeats, that one store considers another store alive (see package support).
//   - A waiter is a call, such as Propose, that is blocked until a Core answers it.
//   - The system range holds the cluster's own metadata.
//
// # What other packages do
//
// The type Core of package replica makes all decisions about Raft, membership, splits and log truncation. The simulator
// runs the same Core without this package. Package txn evaluates commands; here, a command is just a batch of writes.
// The placement driver decides where replicas are, and requests the changes of membership.
//
// # The life of a write
//
//  1. Begin returns the descriptor and the term under which the caller evaluates its command.
//  2. Propose registers a waiter and posts the command to the inbox of the worker that owns the range. If the inbox is
//     full, Propose fails at once. The worker takes all pending events (worker.run), and Core.Propose checks
//     leadership, term, epoch and queues. ProposeAll does the same for several ranges, with one event for each worker.
//  3. Core.Ready returns the effects, and worker.dispatch distributes them. Append messages to followers go to the
//     Transport at once, in parallel with the store's own log write.
//  4. The log writer (runWrites) gathers the log steps of all ranges into one batch with one sync (replica.Gather).
//     Then it sends the messages that depend on the sync, such as a follower's acknowledgements, and calls Core.Done
//     (Write.Run).
//  5. When a quorum has the entry, the next Ready holds the apply batch. The worker's applier commits it and calls
//     Core.Done. The batch needs no sync, because the entry can be applied again from the log.
//  6. The Core returns an Outcome, Calls.Dispatch passes it to the waiter, and Propose returns.
//
// # The life of a read
//
//  1. Begin, as above.
//  2. Confirm returns at once if the store has a lease on the range (lease.go). Otherwise it posts Core.Read. Reads
//     that arrive together share one round of heartbeats to a quorum (ReadIndex). When the round has succeeded and all
//     entries committed before it are applied, Calls.Dispatch answers the waiter.
//  3. The caller takes a view with NewView. It checks in that view that the range still holds the key, because the
//     range may have split.
//
// # The life of a range snapshot
//
//  1. On the sending store, the snapshot waits in sendQueue, and runSends streams the tables of one view (sendSnapshot,
//     Export).
//  2. On the receiving store, ReceiveSnapshot passes the header to the Core, which accepts or refuses the snapshot.
//     Then ReceiveSnapshot writes the tables to files, checks them (Importer), and calls Core.SnapshotReceived.
//  3. The log writer ingests the tables, in order with the other log steps (install).
//
// # The life of a staged table
//
//  1. For a write with AsTable, the leader builds one table, and sends it to the stores of all replicas (proposeTable).
//  2. Each makes it durable in Config.StagedDir (stage). If one does not, the rows go through the log.
//  3. The leader proposes an entry that names the table. Each store ingests it when that entry is next (runIngests).
//  4. runSweeps removes the tables that no entry can need any more.
//
// # Invariants
//
// The order of the Core's effects guarantees invariants I1 to I4 of package replica. This package preserves that order:
//
//   - S1. Log steps of one worker are carried out in the order of Ready. Core.Done is called, and the messages in
//     LogStep.After are sent, only after the step is written and, if LogStep.Sync is set, synced. If the installation
//     of a range snapshot fails, no later step is written. This order is implemented by replica.Write, which the
//     simulator also uses.
//   - S2. The apply batches of one worker are committed in the order of Ready. Core.Done is called only after the
//     commit. The batches of different workers have no order (see below).
//   - S3. After the first error the store acknowledges nothing. Store.fail stops the store, waiters get an
//     AmbiguousError or a NotLeaderError, and Run returns the error. OnFatal is called once.
//   - S4. A replica's Status is published before the answers and messages of the same Ready, and never reports an entry
//     as applied before it is in the engine.
//   - S5. Every waiter is answered, unless its context or the store ends first.
//   - S6. The memory for log entries that are not synced yet is bounded (Config.UnsyncedBytesMax). Above that limit,
//     entries from other stores are dropped before a Core sees them (Store.Step). So they are never acknowledged, and
//     their leaders send them again.
//   - S7. When free disk space falls below the reserve (see Space), only writes that add data are refused. The Cores
//     decide this separately for each range. Data that was already accepted is never dropped for lack of space.
//
// # Why appliers need no common order
//
// The log writer and all appliers commit to one engine, with one write-ahead log. A crash keeps a prefix of the batches
// in the order of their commits (engine I1). That order is not the one in which the workers made the batches. But if a
// batch was committed before another was made, no crash keeps the second without the first. That is enough:
//
//  1. A range stays with one worker until the store stops. So S2 orders its applies, including the truncations of its log.
//  2. Two replicas never have writes to the same key in flight. A split, a merge, a removal or a range snapshot passes
//     keys from one replica to another only after Core.Done for the last write of the former (replica I23).
//  3. Whatever else depends on an apply learns of it from the engine, or from an Outcome or a Status, which follow
//     Core.Done (S4). That holds for other cores, and for the caches, watches and journals of the layers above.
//  4. A sync makes all committed batches durable, whichever goroutine has committed them. So a core that has seen Done
//     can make that apply durable with a log step, as the confirmation of a merge does.
//
// # Goroutines, locks, queues
//
// Run starts all goroutines and waits for them to exit. They are the workers and their appliers (Config.Workers), the
// snapshot senders (Config.SendSlots), the log writer, and one goroutine each for heartbeats, disk space, splits and three jobs for staged tables. No
// range has a goroutine of its own. ReceiveSnapshot runs on its caller's goroutine. In a CPU profile, the label
// "raftstore" names the workers, the appliers and the log writer: go tool pprof -tags FILE.
//
// inbox.mu, waiters.mu, incoming.mu and lockedSpans.mu are never held across I/O or while acquiring another lock.
// liveness.mu is held while acquiring the locks of the inboxes and of the Transport.
//
// When a worker's inbox is full (InboxMax), it refuses new work, but always accepts notifications that a write or
// another effect has completed. The log and apply queues have no limit of their own: the Core's proposal limits and
// Raft's inflight limits bound them. The queue of outgoing range snapshots holds at most one for each receiving
// replica, and each gets its turn.
//
// # How to test it
//
// Package raftstoretest runs clusters with disks that can lose power and a network that can be partitioned. The tests
// here crash stores at every file operation, and inject disk errors and torn writes. They also split, move and replace
// ranges under load. They compare disks and replicas with the acknowledged writes. BenchmarkPropose measures the write
// path. Run the tests with `go test -race ./raftstore/...`.
//
// Decided in ADR 0004 (workers and handoffs), 0007 (leases), 0011 (slow disks), 0099 (staged tables).
package raftstore
