// Package txn carries out commands on the ranges that this store leads. It decides in which order commands on the same
// keys run and at which timestamp, and when a response may be sent.
//
// Package mvcc says what a command does, and package raftstore replicates the result, behind the interface Engine. A
// command touches one range. Package coordinator makes a transaction over several ranges out of commands.
//
// The life of a write (Executor.Execute, command.write):
//
//  1. command.execute checks that this store leads the range (Engine.Begin) and that the caller knows the range's
//     current epoch. It fetches the tenant's sealer, which encrypts values.
//  2. lane.enter: the write latches the spans of its command, in order of arrival. A lane is the queue of one tenant's
//     writes on one range. When the write has all its latches, it is ready. If a caller times out and sends the same
//     request again, the retry waits for the write in flight (attempts).
//  3. lane.take makes a group of the ready writes, and of those that wait only for writes of the group.
//  4. group.evaluate calls Begin again, since the writes may have waited, and takes all timestamps in one call to the
//     oracle. It waits for a turn (one of the tenant's Config.EvaluationsMax slots) and takes a view, a snapshot of the
//     applied state. One more Begin, in the same term, ensures that the view shows the span of this epoch. Then it
//     calls mvcc.Evaluate for each write. If writes of a group touch the same keys, the group is a chain: each write
//     sees the effects of the earlier ones.
//  5. Engine.Propose replicates the group as one log entry, with the epoch and the term of the evaluation. When it
//     returns, the group releases its latches and each caller gets its response. If there is nothing to write
//     (duplicate requests, failed conditions), Engine.Confirm takes the place of Propose. A caller that leaves before
//     the end gets an AmbiguousError, unless its write is dropped (lane.leave).
//
// While a group is replicated, the next one is evaluated, up to groupsMax and groupBytesMax. So groups grow with the
// load, and a single write does not wait for others. A write that cannot share a log entry (write.alone) is a
// group by itself.
//
// A read of the newest state (Get, Head, Read; command.readLatest) calls Begin and Confirm, takes a view, calls Begin
// again, and is evaluated. For a Get of a key that was read before, the version in memory (newest) takes the place of
// the view. If the read meets a value with an expiry, it takes a timestamp and starts again. A read at a timestamp
// (Scan, BatchGet, Get at a version; command.readAt) takes the same steps. Before Confirm, it chooses its timestamp and
// waits for the writers that hold latches in its spans (Latches.Wait).
//
// A transaction over several ranges first writes intents: provisional versions that lock their keys. If a command meets
// an intent whose transaction may have committed (mvcc.LockedError), the command releases its latches, waits in the
// key's queue, and starts again (locks.go). If the transaction's coordinator seems to have failed, Config.Recover
// commits or aborts the transaction. A read passes the intents of a large transaction if Config.Push allows it.
//
// The advisory locks of KV.Lock are only in memory, under a mutex of their own (advisory.go). No other command looks at
// them. The heartbeats of transactions are only in memory too, under another mutex (heartbeats.go).
//
// A follower read (command.readLocal) runs on any replica. It needs a closed timestamp with its log index, which it
// remembers or asks the leader for. When a view shows that index as applied, the read is evaluated on that view.
//
// Garbage collection is a command without latches (Executor.Collect). It calls Begin, runs mvcc.Walk.Step on a view,
// and proposes the deletions.
//
// Invariants:
//
//	I1. If one command writes a key that another one uses, the two do not overlap between step 3 and the outcome in
//	    step 5. If both are in one group, they take place one after the other.
//	I2. A write's timestamp is taken under the latches of its group. So it is greater than that of every version of
//	    its keys, and greater than every timestamp at which a command has read or reads them.
//	I3. A read at a timestamp sees all writes at or below it. Writers that already had such a timestamp held latches,
//	    so the read waited for them. Later writers get a greater timestamp. A transaction commits at or above the
//	    timestamps of its intents, so the read waits only for intents at or below its own.
//	I4. Every response, refusals included, rests on a state that was confirmed to be the newest at some moment of the
//	    call. A response that rests on a write of the same group waits for the group's log entry.
//	I5. Latches are held until the proposal's outcome is known or settled (see Engine.Propose), even if the caller
//	    leaves.
//	I6. A guard (a command's place in the queue for latches) waits only for guards that came before it. So there is no
//	    deadlock and no starvation.
//	I7. A read at a timestamp, and a write with a request id, are checked against the safe point that Engine.Begin
//	    returns after their view was taken: replication raises that safe point before it removes versions.
//	I8. A write takes effect only in the range's term in which it has entered its lane. In a later term, another
//	    leader may have answered a retry that changed nothing, and so left no trace of the request.
//	I9. A version in memory (newest) is the newest one of its key while this store leads the range in the term in
//	    which the version was read: all changes in that term are proposals of this executor, which removes the version
//	    first. Values in memory are sealed.
//	I10. A prewrite writes no intent on a key while a read or an older request waits for that key. A waiting command
//	    has places only in the queues of that key and of smaller ones. So waits end, and form no cycle.
//	I11. A follower read is at or below a closed timestamp, on a view that has the timestamp's log index applied. The
//	    leader has closed the timestamp by a read at it (I3), so the view has each write at or below it, as a version
//	    or as an intent. The range's span and safe point come from the same view.
//
// Goroutines: one for each group, which ends with its outcome (Executor.Drain waits for all). Locks, none of them
// held while waiting: Executor.mu guards the map of lanes; Latches.mu guards one lane's latches and ready writes;
// lane.attempts the callers of writes; windows.mu the windows of streams; newestShard.mu cached versions;
// Executor.locks the commands that wait for intents.
//
// To test: go test ./txn/... has the latches against a model (latch_test.go), groups (group_test.go), executors over
// txntest.Engine with lost proposals and responses (executor_test.go), and txntest.RunEngine for any engine.
//
// Decided in ADR 0018 (shared log entries), 0021 (garbage), 0029 (gets from memory), 0034 (follower reads).
package txn
