// Package replica implements the replicas of one worker of one store as a state machine: a Core takes events and
// returns Effects. Each replica is one raft.RawNode plus the parts that a range needs around it: proposals, applies,
// splits, membership, log truncation, range snapshots. The package is PURE (no clocks, goroutines or I/O of its own):
// time enters through Core.Tick, and writes and messages leave as effects. So the real store (package raftstore) and
// the simulator (chaos/sim) run the same code.
//
// # Terms
//
//   - The driver is the code that calls a Core and carries out its Effects: package raftstore or the simulator. It is
//     unrelated to the placement driver.
//   - The engine is the store's storage engine, and a view is a point-in-time reader of it. A step is one write to the
//     engine that a Core asks for: a LogStep for the Raft logs, or an ApplyStep for the data that committed entries
//     change. A step is in flight from the Ready that returns it until Core.Done.
//   - A range's descriptor lists its span and replicas. Its epoch has two counters: Version for splits and merges, and
//     Conf for membership changes. A range's RangeState is a record in the engine with the descriptor, the applied index and
//     term, and the size of the data.
//   - A range snapshot is a Raft snapshot. The leader offers it to a store, which accepts (reserves) or refuses it
//     before any data is sent. A replica is uninitialised until a snapshot or a split gives it data.
//   - In a split, the left-hand side is the existing range, and the right-hand side is the new one. The two sides may
//     belong to different cores of the store, which coordinate through messages called handoffs.
//   - In a merge, the left-hand range takes over the keys of its right-hand neighbour, which ceases to exist.
//   - A replica that has missed a split yields keys by deleting its copy of them, so that the store can take the new
//     range's snapshot. Its held span is the rest of its span.
//   - A tombstone records that a replica was removed from this store. If the store later gets a replica of the same
//     range again, the new replica has a greater id, and is called a later incarnation.
//   - A store supports another store while it receives that store's heartbeats. An epoch of support is one
//     uninterrupted period of this (see package support), and is unrelated to a range's epoch. A store is silent if it
//     has stopped answering this store's heartbeats.
//   - A promise is a follower's commitment not to vote or campaign while its store supports the leader's store.
//     Promises from a quorum give the leader a lease, which lets it serve reads locally.
//   - The safe point is the oldest timestamp at which a range can be read. Garbage collection raises it.
//   - The system range holds the cluster's own metadata.
//   - A replica is awake if it gets ticks, and asleep otherwise. A resting replica is allowed to fall asleep, because
//     the leader has declared the range idle (I16).
//
// # What other packages do
//
// Package txn evaluates requests, and labels each resulting command with the range's epoch and the Raft term in which
// it was evaluated. Package raftstore transfers the SSTables of range snapshots, chooses split keys, and has the
// goroutines, locks and timers. The placement driver decides which stores get replicas.
//
// # The driver's loop
//
//	for events := range inbox {
//		for _, event := range events {
//			event(core) // Message, Propose, Read, Tick, Handoff, Done, ...
//		}
//		e := core.Ready()
//		if e.Fatal != nil {
//			return e.Fatal
//		}
//		publish(e.Statuses)       // before all answers and messages
//		answer(e.Outcomes, e.Reads)
//		logQueue.put(e.Log)       // Each queue has a goroutine that combines the waiting steps
//		applyQueue.put(e.Apply)   // into one Write (Gather), and carries it out (Write.Run).
//		transport.send(e.Messages)
//		// Supporters, Handoffs, Snapshots, Reservations and Dropped: see Effects.
//	}
//
// # The life of a write
//
//  1. The caller evaluates a command against a view, and calls Core.Propose with the epoch and the applied term from
//     the view's RangeState. The Core refuses the command at once, with an Outcome, if the replica is not the leader of
//     that term, if the epoch is stale, or if the proposal queue is full.
//  2. Core.Ready processes all replicas that have new input. replica.append puts the entries and hard states of all of
//     them into one LogStep. replica.send puts messages for followers into Effects.Messages, so they are sent while the
//     LogStep is being written.
//  3. Write.Run makes the LogStep durable, sends the messages that depend on it (LogStep.After: votes,
//     acknowledgements), and calls Core.Done, which reports the write to raft.
//  4. Raft returns a committed entry, and replica.runApplies applies it. applyEntry checks the entry
//     (replica.checkEpochAndTerm, checkOps) and adds its effects to the ApplyStep that all replicas share in this
//     Ready; flushApply adds the RangeState with the new applied index.
//  5. Write.Run commits the ApplyStep without a sync and calls Core.Done. Only then does the Core return the Outcomes,
//     ReadOutcomes and Statuses, so they never report a write that the engine does not have yet.
//
// While Status.Leased is true, a read does not involve the Core. Otherwise the caller uses Core.Read, which confirms
// leadership with a round of heartbeats to a quorum (ReadIndex), and then waits until all entries that were committed
// when the round began are applied. Reads that arrive before the same Ready share a round. Then the caller takes its
// view, and checks the range's bounds in the RangeState of that view.
//
// # Invariants
//
//   - I1. A batch that applies entries also holds the new applied index (replica.flushApply). The effect of an entry
//     depends only on the entry and the RangeState. So if a crash loses such a batch, applying the entries again gives
//     the same result.
//   - I2. A truncation removes only entries that an earlier batch has applied (replica.applyTruncate), even if the
//     truncation command names a higher index. So after any crash the log still has all entries after the applied
//     index. Core.Load returns an error otherwise.
//   - I3. Each of these changes is one atomic write. A split writes the states of both sides and the start of the
//     right-hand side's log (applySplit). A removal deletes the replica's data and writes its tombstone (maybeDestroy).
//     A range snapshot replaces the data, state, hard state and log (Install). A split does not write the right-hand
//     side's hard state, because that replica may have voted before this store applied the split.
//   - I4. Core.Load starts from commit = max(HardState.Commit, applied). The commit index is stored as long as
//     it lies below a control entry, that is, one that does more than write data (replica.needsHardState). So a restart
//     forgets no more about splits, merges and members than the last sync does. A range snapshot waits until all applies of the range are in the engine, and later log writes of
//     the range wait for the range snapshot (runHeld). The snapshot is installed with the hard state that raft emitted
//     along with it.
//   - I5. A command takes effect only in the epoch and in the term of its evaluation. Both are checked when the command
//     is applied: the epoch against the RangeState, the term against the entry. If the entry has the term of the
//     evaluation, no other leader has added an entry between the evaluation and this entry. A split or membership
//     change checks both counters of the epoch, and a range has at most one such change in flight.
//   - I6. Only the left-hand side of a split creates the right-hand side. First createRight asks the core that owns the
//     right-hand side to freeze that range: to hold back its messages, wait for its log writes, and drop any
//     uninitialised replica of it (HandoffPrepare). After the answer (HandoffPrepared), it writes the batch.
//     When the batch is in the engine, the right-hand side starts and gets the messages that were held back
//     (HandoffInit). If this store has a tombstone or a later incarnation of the right-hand side, the split does not
//     create that side, and deletes the data in its span. A split whose right-hand keys were yielded does neither
//     (I20).
//   - I7. The spans of a store's replicas do not overlap. Before a range snapshot is transferred, the receiver reserves
//     a span that covers both the replica's current span and that of the snapshot (Spans.Claim). So a replica that has
//     missed a split blocks the right-hand side on its store until it has caught up or yielded (I20). If it catches up
//     by a range snapshot, the store loses its copy of the right-hand side's data, and needs a range snapshot of that
//     side too. I19 limits which replicas can do so.
//   - I8. A replica id is used once. A tombstone prevents the store from creating a replica with the removed replica's
//     id or a smaller id. A replica is removed when it applies its own removal, when a message is addressed to a later
//     incarnation, or when it receives a Gone message, which says that the range's descriptor no longer lists it. A
//     Gone message can be trusted, because its sender uses only applied, and thus committed, entries. A replica that
//     stays without a leader asks the others whether it was removed (askWhetherGone). If none of them answers, the
//     driver learns of the removal from the placement driver (Status.LeaderlessTicks).
//   - I9. The descriptor is the only record of membership; raft's configuration is derived from it (confState). To
//     remove a voter, it is first demoted to a learner through a joint configuration (see Change for the reason).
//   - I10. Every proposal gets exactly one answer: Applied, a refusal, or Unknown. A refused proposal has no effect.
//     Unknown means that leadership was lost while the entry was in the log. The core never guesses the outcome. Every
//     read gets one answer.
//   - I11. The core never applies data that only a newer release understands: a command of an unknown kind, or a state
//     with a higher apply version, stops the core (ErrNewer). The comment on ApplyVersion explains how a release can
//     change the rules for applying entries.
//   - I12. Raft counts an entry as being on a replica's disk only after that replica has acknowledged it. So a leader
//     may withhold entries from a replica with a nearly full disk (replica.withholdMessage), and a store may drop
//     entries that it cannot write soon enough: to raft, both look like lost messages. A busy leader may also send the entries
//     for one of two followers late (gather.go). A full disk never stops writes
//     to the system range. A leader withholds nothing that another range needs for its quorum (replica.askForLog).
//   - I13. An entry leaves the in-memory cache of a log only after it is applied in the engine. All caches of a core
//     share one limit (logCache).
//   - I14. The safe point never decreases, and a split copies it to both sides. It is written in the batch that removes
//     old versions (applyCollect), so no view lacks a version that a read at its safe point needs. The Effects that
//     contain this batch also contain a Status with the new safe point, which the driver publishes first.
//   - I15. While a leader has a lease, no other replica leads a range that contains any of the leased keys. Each voter
//     that counts towards the lease has made a promise to this leader in this term, for an epoch of support that has
//     not ended (Status.Leased). The voter neither votes nor campaigns until that epoch ends (replica.deferVote), even
//     if it restarts (replica.boundByPromise). Leadership transfers and splits end the lease (replica.mayLease). See
//     ADR 0007.
//   - I16. The replicas of an idle range sleep. A follower sleeps only while it is bound by a promise. If the leader's
//     store fails, the promise ends, which wakes the follower. A leader sleeps only while all followers have its whole
//     log, except those on silent stores (replica.idle). The leader wakes when a follower's store stops or resumes
//     answering. Safety never depends on a replica being awake. The message that lets a follower sleep also commits its
//     log, but only if that ends with the leader's last entry (replica.handleRest).
//   - I17. A replica leads at most once in a term. It asks for votes only when its new term is on its disk. Without
//     this rule, it could win an election before persisting the term, crash, and then win the same term again with a
//     different log.
//   - I18. Replicas that disagree about the membership do not block an election for ever. Suppose that a quorum of a
//     membership is up, initialised and connected, and reaches a replica that has applied that membership. Then they
//     elect a leader, because that replica tells them that the change is committed (replica.learnMembership). If all
//     replicas that know of the commit are down, the others still need a quorum of the older membership. But
//     when a range goes from two voters to one, the remaining voter needs no other replica (replica.finishLeaveAlone).
//   - I19. A quorum of the right-hand side of a split always has its data. Until that side has committed an entry of
//     its own, the stores that committed the split keep their copies. A replica with the split in its log applies it
//     before it takes a later range snapshot (replica.hasUnapplied), and the left-hand side neither splits again nor
//     changes its membership (replica.awaitsRightSide).
//   - I20. On a store with room for its range snapshot, a range does not depend on the quorum of a range from which it
//     has split. A replica that has missed the split and does not catch up makes way (replica.makeWay). If its log
//     holds the split, it applies it. Otherwise it yields the keys from the new range's start on, and records this in
//     RangeState.HeldEnd in the same batch. From then on it writes, deletes and sends only its HeldSpan, and it serves
//     no read until it has applied the split. A leader that has missed a split shortens its range snapshots in the
//     same way, for a store that has the new range already. Other ranges in the yielded keys need range
//     snapshots too. All this relies on the versions of I21.
//   - I21. The version of the range that holds a key only grows: a merged range gets a version above both sides'. A
//     merge is committed only after all replicas of both ranges have confirmed, from their disks, that the attempt has
//     begun and that the right-hand range is frozen. A frozen range serves nothing, and neither descriptor changes until
//     the attempt is decided. Only the recorded abort of that attempt thaws the range, and the left-hand range keeps the
//     record until the right-hand one can neither be frozen nor freeze any more. See merge.go.
//   - I22. A frozen replica keeps its data while the left-hand replica on its store may still apply the merge
//     (replica.removeMerged). One write widens that replica and leaves a permanent tombstone for the frozen one, whether
//     it applies the merge or installs a later range snapshot. A merged range may change its members, but it neither
//     splits nor merges until all its replicas have the merge on their disks. See absorb.go.
//   - I23. The ApplySteps of different cores may reach the engine in any order. Each key of the engine is written for one
//     replica at a time, and passes to another only after Core.Done for the last write of the former: at HandoffInit
//     after a split, at HandoffPrepared and HandoffRetired for the records of the right-hand side of a split or a merge,
//     and through Config.Spans after a removal or a yield. Whatever else a core learns about another core's ranges, it
//     reads from the engine.
//   - I24. An entry that names a staged table takes effect only for the members that have staged it (applyTable). As the one
//     exception to I1, its rows reach the engine before its applied index. The stored state says so meanwhile (IsIngesting),
//     and the replica writes no other data. A table stays staged until a durable state has made it obsolete (TableIsObsolete).
//
// # Ownership
//
// A Core and everything in it belong to the goroutine that calls it. The Core reads the engine synchronously, through
// Config.Reader; a failed read stops the Core (Effects.Fatal). The cores of a store share Config.Spans and two counters,
// so the driver must make them safe for concurrent use. The Core does not touch Effects after it has returned them, until Write.Run hands back a
// step's batch. Descriptors are shared and
// never modified.
//
// # How to test it
//
// Scripted tests in testdata, one file for each claim, run against the in-memory engine: go test ./raftstore/replica.
// TestRandomSteps mixes splits, merges, moves and crashes in the same setting, and then destroys a store; -seeds=N runs more
// seeds. Runs of the whole system with faults, from a seed: go test ./chaos/sim. The seeded bugs that those runs must
// find are in package chaos/mutants.
//
// Decided in ADR 0004 (workers and handoffs), 0007 (leases, elections), 0011 (slow disks), 0041 (membership
// during elections), 0042 (the data of a new range), 0050 (merges), 0073 (spare followers), 0099 (staged tables).
package replica
