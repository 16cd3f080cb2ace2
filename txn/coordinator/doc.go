// Package coordinator commits transactions whose keys lie in several ranges, and recovers transactions whose
// coordinator has failed. A Commit of up to 4 MiB in one range needs no coordinator: package txn carries it out as one
// command.
//
// Terms:
//
//   - An intent is a provisional version that locks its key. A prewrite is the command that writes intents.
//   - A lock-only intent blocks writes to a key that the transaction has only read. It never becomes a version.
//   - The primary key is the one key of a transaction on which its outcome is decided. Every other intent points to it.
//   - A mark is the record of that outcome, stored with the primary key.
//   - A condition requires a key to have a certain version. The transaction commits only if all its conditions hold.
//   - A transaction's time limit is the time after which other nodes may recover it, that is, commit or abort it.
//   - The safe point is the oldest timestamp that can be read. Garbage collection removes older versions and marks.
//   - A transaction's part is the subset of its keys that lie in one range.
//   - To settle a transaction is to turn its intents into versions after a commit, or to remove them after an abort.
//   - A one-round transaction is committed as soon as all its intents are written. A two-round transaction needs a
//     second round of replication, which commits the primary key.
//
// The life of a commit (Coordinator.Commit):
//
//  1. The coordinator takes a start timestamp from the oracle. The timestamp also serves as the transaction's id. If the
//     oracle is far, the first attempt of a request that writes takes it from a stock instead (stock.go).
//  2. It sends a prewrite to each range, in parallel. The range checks the conditions on the keys that it will change,
//     and writes their intents. In the first attempt of a small transaction, the range also checks the keys that have a
//     condition but no mutation, and gives them lock-only intents. The coordinator does not ask for lock-only intents
//     if other transactions are using those keys (transaction.lockReads).
//  3. If the transaction is small and has no conditions left to check, it is now committed, in one round. Otherwise the
//     coordinator checks the remaining conditions by reading at the commit timestamp, and commits the primary key in a
//     second round.
//  4. The transaction is settled in the background, starting with the primary key. The mark must be kept as long as any
//     intent is left. Then the coordinator forgets the transaction: it flags the mark as no longer needed, so that
//     garbage collection can remove it. One command does this for many transactions (forget.go).
//
// An append to a stream counts as a mutation of the stream's head, the row that holds the stream's state. The primary
// key is that of the first mutation or, without mutations, the head of the first stream. Only the primary key's range
// decides whether the request is a duplicate, that is, a retry of a request that has committed. For a duplicate, the
// coordinator reads the sequence numbers of the records from the streams (transaction.committedResponse).
//
// A SetMembers is such a transaction, with keys of the index of conversations as its mutations (members.go). Its
// first mutation recognises a duplicate, but its primary key is the stream's head (C8). So is that of a Commit with sends or
// changes of members (conversations.go), whose mutations may be plain keys and keys of the index.
//
// If a range refuses its part, the coordinator aborts the transaction, starting with the primary key. If the cause is
// the intent of another transaction, the coordinator starts again, this time range by range in the order of the keys,
// and waits for other transactions. A transaction on keys that are known to be contended uses this ordered mode from
// its first attempt. A parallel attempt never waits while it holds intents, and an ordered one waits only for keys
// greater than those it has locked. So there is no deadlock.
//
// A large transaction writes and settles its intents in batches, so that log entries stay small (large.go). It takes
// two rounds, and is usually settled before Commit returns (transaction.commitLarge has the exceptions). Until its primary
// key has an intent, reads can ignore its other intents (Coordinator.Push). While the scheduler holds a tenant back, its
// batches are smaller, and its large Commits come here even if they lie in one range (slices.go).
//
// A command that meets an intent waits (package txn). After the transaction's time limit (limit.go), the
// command's node commits or aborts the transaction in place of the coordinator (Coordinator.Recover). A two-round
// transaction extends its limit by sending heartbeats. A one-round transaction cannot extend its limit. So if a request
// is still being retried after the time limit of its first attempt, further attempts use two rounds, and get the
// longest limit.
//
// Invariants:
//
//	C1. The commit timestamp is the greatest timestamp of the intents, or a later one from the oracle (awaitEdits).
//	    A prewrite takes its timestamp while holding
//	    its latches, like every write, and a read waits for all intents at or below its read timestamp. A read
//	    therefore sees the whole transaction if the read timestamp is at or above the commit timestamp, and none of the
//	    transaction otherwise.
//	C2. The outcome is decided on the primary key, and never changes. A single log entry removes that key's intent and
//	    writes the mark. While the primary key has its intent, no other intent of the transaction has become a version.
//	C3. A committed transaction keeps its mark until all its intents are gone. So if the primary key has neither an
//	    intent nor a commit mark, any other intent of the transaction can be aborted. But a missing mark proves an
//	    abort only if the transaction started above the safe point. An older transaction may have committed and lost
//	    its mark to garbage collection, so its coordinator reports an unknown outcome.
//	C4. Other nodes recover a transaction only after its time limit. Ranges reject the prewrites of a one-round
//	    transaction after that limit, so an intent that is missing during recovery can never appear later. The
//	    prewrites of a two-round transaction are accepted even after the limit. So if recovery finds neither an intent
//	    nor a mark on the primary key, it writes an abort mark, which makes a later prewrite of that key fail.
//	C5. Prewrite and settle commands are idempotent, and may be delivered late. A late prewrite of the primary key is
//	    rejected because of the mark. A late prewrite of another key may leave a stray intent. That intent never
//	    becomes a version, and is removed when a command meets it.
//	C6. A key with a lock-only intent does not change between its prewrite and the commit timestamp. The intent is
//	    removed only after the outcome is decided, so the next write gets a greater timestamp. Nor can the value
//	    expire meanwhile: the prewrite fails if the value may expire within the time limit. For C1 to C5, a lock-only
//	    intent counts like any other, except that reads do not wait for it.
//	C7. A failed condition is reported only if no other attempt of the same request had committed when the condition was
//	    checked. Otherwise the request's own writes could be the cause of the failure. The primary key's prewrite checks
//	    for an earlier commit, and from then on its intent keeps other attempts from committing. If recovery has removed
//	    that intent meanwhile, the coordinator starts again instead of reporting the failure.
//	C8. An intent on a head holds back the watches of its whole range, so that of a SetMembers depends on no other range.
//	    It is the primary key, it is written last, and the transaction takes two rounds unless it lies in one range. For
//	    C7, the first mutation has its intent when the head checks the conditions, or else the head has an abort mark.
//	    A Commit with conversations locks their heads last too, and never takes one round. It checks its reads for a limited
//	    time, after a probe. Only the ranges of its other conversations, and in a later attempt those of its appends, can hold up a head.
//	C9. A start timestamp from before the tenant became the primary may equal a copied one, so ranges accept it only from recovery.
//	C10. Nothing is read at a timestamp from the stock, and no time limit counts from it. A range takes such an id for that of
//	    a coordinator that was delayed, by Config.StockAgeMax at most. An id that C9 would refuse is not used.
//	C11. If all other intents of such a Commit are written and nothing is left to check, the prewrite of the primary key may commit
//	    it. One log entry then writes the records and the mark, above the timestamps of those intents (C1, C2). From the moment
//	    that this prewrite is sent, only the primary key's range knows the outcome.
//
// Step 4, heartbeats, refills of the stock and Recover run on background goroutines, which Drain waits for. Coordinator.mu guards the set of
// running recoveries, the finished transactions and the counts of background work. Each transaction has a mutex for its
// prewrite responses (type answers). Neither mutex is held while waiting.
//
// To test: go test ./txn/coordinator; the simulator's workloads bank, list-append and streams (chaos/sim).
//
// Decided in ADR 0027 (transactions) and 0061 (time limits).
package coordinator
