// Package coordinator commits transactions whose keys lie in several ranges, and ends those whose coordinator has
// failed. A Commit of up to 4 MiB in one range needs no coordinator: package txn carries it out as one command.
//
// The life of a commit (Coordinator.Commit):
//
//  1. A start timestamp from the oracle, which is also the transaction's id.
//  2. Prewrite: each range writes intents for its part of the mutations, in one command, after it has checked the
//     conditions on their keys. All ranges work at the same time. The intents lock their keys.
//  3. If all conditions are on keys that the transaction changes, it is now committed: the caller gets the answer after
//     one round of log entries. Otherwise the other conditions are checked at the commit timestamp, without log
//     entries. Then the transaction is committed when its primary key has its new version: a second round.
//  4. In the background, the transaction is settled. Its intents become versions: first that of the primary key, then
//     all others. A mark on the primary key keeps the outcome until no intents are left.
//
// An append is a mutation of its stream's head. The primary key is that of the first mutation or, without mutations,
// the head of the first stream. Only the primary key's range decides whether the request is a duplicate. For a
// duplicate, the coordinator reads the sequence numbers of the records from the streams (transaction.committedBefore).
//
// If a range refuses its part, the transaction is aborted, first on the primary key. If the cause is the intent of
// another transaction, the coordinator starts again, this time range by range in the order of the keys, and waits for
// other transactions. A first attempt never waits while it holds intents, and a retry waits only for keys greater than
// those it has locked. So there is no deadlock.
//
// A large transaction writes and settles its intents in batches, so that log entries stay small (large.go). It takes
// two rounds, and is settled before the answer. Reads pass its intents until the primary has one (Coordinator.Push).
//
// A command that meets an intent waits (package txn). After the transaction's time limit (lockMillis), the command's
// node commits or aborts the transaction in place of the coordinator (Coordinator.Recover). A transaction of two
// rounds extends its limit by heartbeats. A request that has overrun the limit of its first attempt takes two rounds.
//
// Invariants:
//
//	C1. The commit timestamp is the newest timestamp of the intents. Each intent takes its timestamp under its
//	    latches, as every write does. So reads at or above the commit timestamp see all versions of the
//	    transaction, and no read below it sees any: a read at a timestamp waits for the intents at or below that.
//	C2. The outcome is decided on the primary key, and never changes: its intent is replaced by a mark in the same log
//	    entry. While the primary key has its intent, no other intent of the transaction has become a version.
//	C3. A committed transaction keeps its mark until all its intents are gone. So an intent is aborted if its primary
//	    key has neither an intent nor such a mark.
//	C4. Each transaction has a time limit (lockMillis), and other nodes end the transaction only after it. Ranges write
//	    the intents of a transaction of one round only before the limit. So when another node looks for them, no
//	    further intent can appear. A transaction of two rounds may write intents later. So a node that finds neither
//	    an intent nor a mark on the primary key leaves the mark of an abort there.
//	C5. Prewrites and all steps to settle are idempotent, and may be delivered late. A mark on the primary key refuses
//	    its late prewrite. A late prewrite of another key may leave an intent, which the next command that meets it
//	    removes without effect.
//
// Goroutines: those of step 4, of heartbeats and of Recover, which Drain waits for. Coordinator.mu guards the running
// recoveries and the counts of background work, and the mutex of answers guards the fields of answers; no goroutine
// waits while it holds one of them.
//
// To test: go test ./txn/coordinator; the simulator's workloads bank, list-append and streams (chaos/sim).
//
// Decided in ADR 0027 (transactions), 0033 (queues, heartbeats, large transactions).
package coordinator
