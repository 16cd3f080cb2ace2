package fault

// Probe names a rare place in the code that tests should reach. If many simulated runs never reach it, the tests are
// too weak.
type Probe string

// ProbeRow is a row of the list of probes.
type ProbeRow struct {
	Name        Probe
	Description string // the event that the probe records
}

// Probes lists all probes.
func Probes() []ProbeRow {
	return []ProbeRow{
		{"split-waits-for-right", "a split waits for log writes of its right-hand side"},
		{"split-skips-right", "a split leaves out a right-hand side that was removed before"},
		{"split-of-doomed", "a split was prepared on a replica that is being removed"},
		{"early-message", "a message for a right-hand side was kept until the split was applied"},
		{"snapshot-while-split", "a range snapshot came for a right-hand side that is being made"},
		{"snapshot-waits-for-apply", "a range snapshot waits for the applies before it"},
		{"snapshot-is-behind", "a range snapshot was offered to a replica that is ahead of it"},
		{"split-instead-of-snapshot", "a range snapshot was offered to a replica fresh from a split"},
		{"snapshot-overlaps", "a range snapshot's span overlaps another range of the store"},
		{"snapshot-ignored", "Raft ignores a range snapshot that was received"},
		{"snapshot-into-data", "a range snapshot replaces a replica that has data"},
		{"log-cut-under-follower", "a leader truncates entries that a follower still needs"},
		{"log-suffix-replaced", "entries that were not committed are replaced by others"},
		{"log-read-from-engine", "entries that the cache does not have are read from the engine"},
		{"applied-in-other-term", "an entry has no effect because it was evaluated in another term"},
		{"applied-in-other-epoch", "an entry has no effect because its epoch is stale"},
		{"change-of-other-epoch", "a change of membership has no effect because its epoch is stale"},
		{"foreign-proposal-id", "an older entry has the id of a pending proposal"},
		{"proposal-unknown", "leadership is lost while a proposal is in the log"},
		{"proposal-in-transfer", "a proposal is refused because leadership is being transferred"},
		{"left-slow-disk", "a leader hands a range over since its log writes hang"},
		{"entries-withheld", "a leader sends no entries to a store that is low on disk space"},
		{"no-space-for-new-data", "too few voters have disk space, and a range takes no new data"},
		{"read-loses-term", "a leader's term ends while a read waits for its quorum round"},
		{"follower-read", "a replica answers a read at or below a closed timestamp"},
		{"follower-behind", "a replica has not yet applied the log index of a closed timestamp"},
		{"election-opened", "the designated follower campaigns before the others"},
		{"vote-after-promise", "a request for a vote waited until a promise to a leader ended"},
		{"support-ran-out", "a store withdraws its support because heartbeats have stopped"},
		{"support-given-up", "a store withdraws its support because its answers are lost"},
		{"unsupported-leader-ignored", "a follower drops a message of a leader without support"},
		{"promise-released", "a replica that does not lead any more releases a follower"},
		{"transfer-for-lease", "a leader tries again after a failed transfer"},
		{"range-rests", "an idle range goes to sleep"},
		{"tombstone-hit", "a tombstone keeps a removed replica from coming back"},
		{"tombstone-raised", "a message names a later incarnation of a replica that is here"},
		{"told-gone", "a replica learns from a member that it was removed"},
		{"boot-of-removed", "a store starts with a replica that had applied its own removal"},
		{"boot-with-commit-behind", "a replica starts with its applied index above its commit index"},
		{"joint-leader-leaves", "a leader applies a change that removes it from the voters"},
		{"change-waits-for-new-leader", "a change of the descriptor comes too early in a term"},
		{"latch-conflict", "a command waits for another one's latch"},
		{"latch-abandoned", "a command gives up while it waits for a latch"},
		{"request-recorded", "a request id is answered from its record"},
		{"request-id-renewed", "a write gets a new request id, since its id was outside the window"},
		{"request-id-kept", "an id outside the window is kept, as an attempt may have been executed"},
		{"record-known", "an append finds all its records in the stream"},
		{"record-known-by-hash", "an append finds a record that was truncated or lies in another range"},
		{"writes-in-a-chain", "writes to the same key share a log entry"},
		{"intent-waited-for", "a command waits for the end of a transaction"},
		{"prewrite-queued", "a prewrite yields to commands that are already waiting for its key"},
		{"stream-locked", "a transaction over several ranges locks the head of a stream"},
		{"prewrite-after-the-end", "a prewrite is refused because its transaction has ended"},
		{"prewrite-too-late", "a prewrite is refused because others may have ended its transaction"},
		{"transaction-again", "a transaction starts again because of another one"},
		{"two-rounds-after-all", "a one-round commit runs out of time and needs a second round"},
		{"transaction-kept-alive", "a heartbeat keeps others from aborting a transaction"},
		{"transaction-pushed", "a read passes the intent of a transaction that will commit later"},
		{"transaction-recovered", "recovery ends a transaction on behalf of its coordinator"},
		{"transaction-completed", "recovery commits a transaction on behalf of its coordinator"},
		{"committed-after-all", "a coordinator hears late that its transaction is committed"},
		{"operator-timed-out", "a scheduling operator of the placement driver timed out"},
		{"operator-cancelled", "a scheduling operator of the placement driver was cancelled"},
		{"call-relayed", "a node makes a call through a third node"},
		{"oracle-clock-behind", "the oracle's clock is behind its last timestamp"},
		{"oracle-save-late", "no timestamp fits below the saved bound"},
	}
}
