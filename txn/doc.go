// Package txn carries out commands on the ranges that this store leads. It decides in which order commands on the same
// keys run and at which timestamp, and when a response may be sent.
//
// A command is a request that touches a single range. Package mvcc evaluates a command, that is, computes its response
// and its writes. Package raftstore, behind the Engine interface, replicates the writes. Package coordinator builds
// multi-range transactions out of commands.
//
// Terms:
//
//   - A latch is an in-memory lock on a span of keys, held while one command is evaluated and replicated.
//   - A guard is a command's place in the queue for its latches.
//   - A lane is the queue of one tenant's writes to one range.
//   - A group is a sequence of writes from one lane that are replicated as a single log entry.
//   - A chain is a set of writes in a group that are connected by conflicting latches.
//   - A wave is a set of groups of any tenants and ranges that start together (wave.go).
//   - A view is a snapshot of the store's applied state.
//   - A range's epoch is a version number that changes when the range splits or merges.
//   - The oracle is the cluster's source of strictly increasing timestamps.
//   - The safe point is the oldest timestamp at which a range can be read. Garbage collection advances it.
//   - An intent is a provisional version written by a multi-range transaction. It locks its key until the transaction
//     ends. The command that writes intents is called a prewrite.
//   - A coordinator drives a multi-range transaction. If the coordinator fails, another node recovers the transaction,
//     that is, commits or aborts it.
//   - A transaction's primary key is the key on which its outcome is decided. Its time limit is the time after which
//     other nodes may recover it. A large transaction writes its intents in several batches, and may take seconds.
//   - A request id is chosen by the client and stored with the write. The duplicate check uses it to recognise a retry.
//   - A timestamp is closed once every write at or below it is in the range's log, at or before a known index.
//
// The life of a write (Executor.Execute, command.write):
//
//  1. command.execute checks that this store leads the range (Engine.Begin) and that the command carries the range's
//     current epoch. It fetches the tenant's sealer, which encrypts values.
//  2. latches.Enter queues the write for its latches, which are granted in order of arrival. A write that holds all its
//     latches is ready. If a caller times out and resends the request, the retry waits for the outcome of the write
//     that is already in flight (attempts.go).
//  3. A small write waits for the store's next wave, and any other starts at once. lane.formGroupLocked forms a group
//     from the ready writes, and adds any writes that are blocked only by members of that group.
//  4. Executor.evaluateAll calls Begin again, since the writes may have waited, and takes all timestamps of the wave in
//     one call to the oracle. A group that runs alone waits until the tenant is below its limit of concurrent
//     evaluations (Config.EvaluationsMax). Then evaluateAll takes a view. It calls Begin once more, to detect a split or a change of leader that happened before the view was
//     taken. Then it calls mvcc.Evaluate for each write. Each write sees the effects of the earlier writes of its
//     group.
//  5. Engine.Propose replicates the group as one log entry, with the epoch and the term of the evaluation. When Propose
//     returns, the group releases its latches and each caller gets its response. If there is nothing to write
//     (duplicate requests, failed conditions), Engine.Confirm is called instead of Propose, to check that this store
//     still leads the range.
//
// Before step 1, the command waits for its tenant's share of the store (schedule.go, package fair). In step 5, the groups
// of a wave are proposed together, and those of one range share a log entry (start.go).
//
// If a caller's context ends before the outcome is known, the caller gets an AmbiguousError. It gets the context's
// error instead if the write is dropped without being evaluated (lane.leave).
//
// While a group is replicated, the next one is evaluated. groupsMax and groupBytesMax limit the groups in flight.
// Writes that arrive meanwhile accumulate, so groups grow with the load. On an idle lane, a write starts at once. A
// write that cannot share a log entry (write.ownEntry) is a group by itself. On a busy store, a wave waits up to
// waveWaitMax for further writes, but never for the outcome of a particular range. While the oracle is far
// (Config.OracleIsFar), a lane also forms groups while others wait for their timestamps, up to farGroupsMax. They share no
// key (I1), so they may get their timestamps and their log entries in any order.
//
// A read of the newest state (Get, Head, Read; command.readLatest) calls Begin, and waits for the writers that hold
// latches in its spans (latches.Wait). Then it calls Confirm, takes a view, calls Begin again, and is evaluated. If the
// value has an expiry, the read needs the current time, so it takes a timestamp and starts again.
//
// Gets, appends and the common reads of streams are evaluated on the leader's cache of rows (views.go, package
// rowcache). They take a view, and call Begin after it, only when they need a row that is not cached.
//
// A read at a timestamp (Scan, BatchGet, Get at a version; command.readAt) takes the same steps. It chooses its
// timestamp before it waits for the writers.
//
// If a command meets an intent whose transaction may have committed (mvcc.LockedError), the command releases its
// latches, waits in the key's queue, and starts again (locks.go). If the transaction's coordinator seems to have
// failed, Config.Recover commits or aborts the transaction. Before a read waits for a large transaction, it tries to
// push the transaction: it asks Config.Push whether the commit timestamp is certain to be above the read's timestamp.
// If so, the read ignores the transaction's intents.
//
// The executor also keeps three kinds of state that are not replicated: the advisory locks of KV.Lock, which all other
// commands ignore (advisory.go), its turns, which refuse writes in step 4 (turn.go), and the heartbeats of transactions
// (heartbeats.go).
//
// A follower read (command.readLocal) runs on any replica. It uses a cached closed timestamp or asks the leader for a
// new one, waits until the replica has applied the corresponding log index, and is then evaluated locally.
//
// A round may subscribe to its lane (tap.go). The lane's groups then feed package push, and Executor.Poll returns their
// changes. Executor.RunPushes closes timestamps for idle subscriptions.
//
// Garbage collection is a command without latches (Executor.Collect). It calls Begin, runs mvcc.Walk.Step on a view,
// and proposes the deletions.
//
// Invariants:
//
//	I1. If one write changes a key that another write uses, the two are never in steps 3 to 5 at the same time, unless
//	    they belong to the same group. Within a group, they are evaluated in order.
//	I2. A write's timestamp is taken under the latches of its group. So the timestamp is above all versions of the
//	    write's keys. It is also above the timestamp of any read of these keys that does not wait for the write.
//	    Writes that bring their own timestamp (mvcc.Command.At and HasTimestamp) are exempt.
//	I3. A read at a timestamp sees all writes at or below it. A write that already has such a timestamp holds its latches
//	    until it is applied, so the read waits for it. Later writes get a greater timestamp. A transaction commits at or
//	    above the timestamps of its intents, so the read can ignore intents above the read timestamp.
//	I4. Every response, including a refusal, is based on state that was confirmed to be current at some point during
//	    the call. A response that depends on another write of the same group is not sent until the group is applied.
//	I5. Latches are held until Engine.Propose returns, even if the caller has stopped waiting.
//	I6. A guard waits only for guards that came before it. So there is no deadlock and no starvation.
//	I7. Reads at a timestamp, and the duplicate check of writes with a request id, depend on old versions. Both take
//	    their view first. Then they check that the oldest timestamp that they need is not below the safe point from
//	    Engine.Begin. The safe point is raised before versions are removed, so the check fails whenever the view could be
//	    missing a version that they need.
//	I8. A write takes effect only in the Raft term in which it entered its lane. Suppose that a new leader answers a
//	    retry of the request with "condition failed". The failed retry stores no request id, so the duplicate check would
//	    not stop the original write. If that write could still run in a later term, it might succeed although the client
//	    was told that it failed.
//	I9. A cached row is used only in the term and epoch in which it was read. Meanwhile every change to the range is
//	    proposed by this executor, which shows each batch to the cache before the proposal and after its outcome. So the
//	    cache is never stale. Members and latest pages are cached as plaintext. It is used only while the node has the
//	    tenant's keys, and RunSweeps removes it when the keys or the leadership are gone.
//	I10. A prewrite does not lock a key for which a read or an older request is waiting, so no command starves. A
//	    write that meets intents on several keys can be in several queues. When it starts to wait for a key, it leaves
//	    the queues of all greater keys, so waits cannot form a cycle.
//	I11. A follower read runs at or below a closed timestamp, on a view in which the corresponding log index is
//	    applied. The leader closes a timestamp by performing a read at that timestamp, and then reports its applied
//	    index. By I3, the follower's view therefore contains every write up to the timestamp, as a version or as an
//	    intent. The range's span and safe point are read from the same view.
//	I12. A read of the newest state sees all writes whose timestamps were handed out before it began, because it waits
//	    for writers as in I3. So its result is consistent with transactions and with reads at a timestamp, which are
//	    ordered by their timestamps. If the read takes a timestamp to check whether a value has expired, it waits for
//	    writers again, and so sees all writes below that timestamp.
//	I13. A gap (gaps.go) is used only in the term and epoch in which it was found. Each write takes its keys out of the
//	    gaps, and out of what the scans in progress will find, before it is proposed. A scan registers before it waits
//	    for the writers, so a write that has not seen the scan is in the scan's view.
//	I14. Once all ranges of a tenant have confirmed its fence (fence.go), every write of its clients that takes effect has
//	    a timestamp below all that are handed out afterwards.
//	I15. An append looks for its receipt, unless its request id is too young for every receipt that this store has written,
//	    and for all that were written before the range's present term and epoch (receipts.go).
//	I16. Once a range has confirmed a tenant's pairing (pairing.go), each batch of a primary is stored in the journal, at a
//	    timestamp taken under its latches, and no batch of a standby but a patch gets a later timestamp. A read of the journal
//	    waits for the proposals in flight. So the entries up to any timestamp give a state that a crash could have left.
//	I17. A range applies no patch of a tenant after one with a higher step (steps.go).
//	I18. An evaluation that waits for the disk holds no evaluation slot, and shares its goroutine with no other call
//	    (evaluation.go). A write then takes only its chain along, and its group, lane and wave go on without it (cold.go).
//	I19. A follower (mvcc.Command.Followers) takes effect only in the log entry of the write before it, or after that write
//	    has been applied or confirmed (sequence.go).
//
// Each wave, and each group outside the waves, runs on its own goroutine, which exits once all its outcomes are known.
// Executor.Drain waits for all of them. No mutex is held
// while waiting. Executor.mu guards the map of lanes, and latches.mu guards one lane's latches and ready writes. The other
// mutexes are described where they are declared.
//
// To test: go test ./txn/... checks the latches against a model (latch_test.go), tests grouping (group_test.go), and
// runs executors on an engine that loses proposals and responses (executor_test.go). txntest.RunEngine is the
// conformance suite for implementations of Engine.
//
// Decided in ADR 0018 (shared log entries, waves), 0021 (garbage), 0029 (gets), 0034 (follower reads),
// 0070 (fences), 0098 (waits for the disk).
package txn
