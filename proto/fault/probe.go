package fault

// Probe names a rare place in the code that tests should reach. If many simulated runs never reach it, the tests are
// too weak.
type Probe string

// ProbeRow is a row of the list of probes.
type ProbeRow struct {
	Name        Probe
	Description string // the event that the probe records
}

// Probes lists all probes. The descriptions use these terms:
//   - The right-hand side is the new range that a split creates.
//   - A store supports another store by promising to treat it as alive for some time. Leases rely on such promises
//     (package raftstore/support).
//   - A tombstone records that a replica was removed from a store.
//   - An intent is a transaction's provisional write, and a prewrite is the command that writes intents.
//   - A coordinator runs a transaction over several ranges. It commits in one round of replication, or in two.
//   - A range snapshot is Raft's state transfer: a copy of a range's data that is sent to a replica.
//   - A closed timestamp is a leader's promise that no more writes will commit at or below that timestamp.
//   - A latch is an in-memory lock on keys, held for the duration of one command.
//   - A stream is an append-only sequence of records. Its head is the key that holds its state.
//   - The oracle issues timestamps. An operator is a sequence of steps that moves a range.
func Probes() []ProbeRow {
	return []ProbeRow{
		{"split-waits-for-right", "a split waits for log writes of its right-hand side"},
		{"split-skips-right", "a split skips a right-hand side that the store has already removed"},
		{"split-of-doomed", "a split was prepared on a replica that is being removed"},
		{"early-message", "a message for a right-hand side was kept until the split was applied"},
		{"snapshot-while-split", "a range snapshot arrives for a range that a split is creating"},
		{"snapshot-waits-for-apply", "a range snapshot waits until earlier entries are applied"},
		{"snapshot-is-behind", "a range snapshot was offered to a replica that is ahead of it"},
		{"split-instead-of-snapshot", "a replica just created by a split refuses a range snapshot"},
		{"snapshot-overlaps", "a range snapshot's span overlaps another range of the store"},
		{"keys-yielded", "a replica that has missed a split gives up the keys of the new range"},
		{"merge-aborted", "an attempt to merge two ranges is aborted"},
		{"snapshot-skips-merge", "a range snapshot replaces both replicas of a merge"},
		{"frozen-replica-kept", "a replica of a merged range stays, because its left-hand neighbour needs it"},
		{"merged-replica-removed", "a replica of a merged range is removed without its left-hand neighbour"},
		{"snapshot-ignored", "Raft ignores a range snapshot that was received"},
		{"snapshot-into-data", "a range snapshot replaces the existing data of a replica"},
		{"log-cut-under-follower", "a leader truncates entries that a follower still needs"},
		{"log-suffix-replaced", "entries that were not committed are replaced by others"},
		{"log-read-from-engine", "log entries miss the cache and are read from the engine"},
		{"applied-in-other-term", "an entry has no effect because it was evaluated in another term"},
		{"applied-in-other-epoch", "an entry has no effect because its epoch is stale"},
		{"change-of-other-epoch", "a change of membership has no effect because its epoch is stale"},
		{"foreign-proposal-id", "an older entry has the id of a pending proposal"},
		{"proposal-unknown", "leadership is lost while a proposal is in the log"},
		{"proposal-in-transfer", "a proposal is refused because leadership is being transferred"},
		{"left-slow-disk", "a leader transfers leadership because its log writes hang"},
		{"entries-withheld", "a leader sends no entries to a store that is low on disk space"},
		{"no-space-for-new-data", "a range refuses new data: too few voters have disk space"},
		{"read-loses-term", "a leader's term ends while a read waits for its quorum round"},
		{"follower-read", "a replica answers a read at or below a closed timestamp"},
		{"follower-behind", "a replica has not yet applied the log index of a closed timestamp"},
		{"appends-gathered", "a leader holds back the entries for a follower that its quorum does not need"},
		{"spare-needed", "a leader sends such entries early, because the other follower is late"},
		{"heartbeat-omitted", "a leader sends no heartbeat, because a follower has acknowledged entries"},
		{"turn-taken", "a follower campaigns before its turn, because the candidate's log is behind"},
		{"election-opened", "a leaderless range's designated follower campaigns before the others"},
		{"vote-after-promise", "a vote request was held until the promise to the old leader ended"},
		{"support-ran-out", "a store withdraws its support because heartbeats have stopped"},
		{"support-given-up", "a store withdraws support because its replies to heartbeats are lost"},
		{"unsupported-leader-ignored", "a follower ignores a leader that its store no longer supports"},
		{"promise-released", "a former leader releases a follower from its promise"},
		{"transfer-for-lease", "a leader retries a failed transfer, so that the range regains a lease"},
		{"range-rests", "an idle range goes to sleep"},
		{"rest-commits", "a follower learns the commit index from the message that lets it sleep"},
		{"tombstone-hit", "a tombstone keeps a removed replica from coming back"},
		{"tombstone-raised", "a message to a newer replica id makes the store remove its replica"},
		{"membership-from-election", "a replica without a leader learns of a newer membership"},
		{"told-gone", "a replica learns from another replica that it was removed"},
		{"boot-of-removed", "a store starts with a replica that had applied its own removal"},
		{"boot-with-commit-behind", "a replica starts with its applied index above its commit index"},
		{"joint-leader-leaves", "a leader applies a change that removes it from the voters"},
		{"change-waits-for-new-leader", "a descriptor change is refused until earlier entries apply"},
		{"change-waits-for-right", "a descriptor change is refused until a new range has started"},
		{"latch-conflict", "a command waits for a latch that another command holds"},
		{"latch-abandoned", "a command gives up while it waits for a latch"},
		{"request-recorded", "a retried write is answered with its recorded outcome"},
		{"request-id-renewed", "a client replaces a request id that is too old or too new"},
		{"request-id-kept", "a client keeps a refused request id: the write may have been executed"},
		{"receipt-not-sought", "an append is younger than all receipts of its range, and does not look for one"},
		{"record-known", "an append finds that all its records are already in the stream"},
		{"record-known-by-hash", "an append's duplicate record was truncated or is in another range"},
		{"ranges-share-a-wave", "several log entries are proposed together"},
		{"wave-overdue", "a wave stops waiting for the writes in flight"},
		{"tenants-share-an-entry", "groups of writes that were evaluated apart share a log entry"},
		{"writes-in-a-chain", "writes to the same key share a log entry"},
		{"gap-skipped", "a scan skips a span that is known to have only deleted keys"},
		{"intent-waited-for", "a command waits for the end of a transaction"},
		{"prewrite-queued", "a prewrite yields to commands that are already waiting for its key"},
		{"stream-locked", "a transaction over several ranges locks the head of a stream"},
		{"prewrite-after-the-end", "a prewrite is refused because its transaction has ended"},
		{"prewrite-too-late", "a prewrite is refused because its transaction may have expired"},
		{"transaction-again", "a transaction restarts after a conflict with another transaction"},
		{"two-rounds-after-all", "a one-round commit runs out of time and needs a second round"},
		{"transaction-kept-alive", "a transaction's heartbeat saves it from being aborted"},
		{"transaction-pushed", "a read skips an intent whose transaction must commit after the read"},
		{"transaction-recovered", "recovery ends a transaction on behalf of its coordinator"},
		{"transaction-completed", "recovery commits a transaction on behalf of its coordinator"},
		{"committed-after-all", "a coordinator learns late that its transaction has committed"},
		{"changes-pushed", "a watch gets changes that the leader of their range has pushed"},
		{"push-ended", "a leader ends a subscription, so that its subscriber reads a round"},
		{"push-missed", "a subscriber notices that it has missed a push"},
		{"operator-timed-out", "a scheduling operator of the placement driver timed out"},
		{"operator-cancelled", "a scheduling operator of the placement driver was cancelled"},
		{"call-relayed", "a node calls another node through a third node"},
		{"oracle-clock-behind", "the oracle's clock is behind the last timestamp that it issued"},
		{"oracle-save-late", "the oracle has used up the timestamps below its persisted upper bound"},
	}
}
