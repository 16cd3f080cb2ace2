package fault

// Quirk names a place where a test can make the code take a legal but rare path. Begin selects the quirks that are
// active in a run. Each time the code reaches an active quirk, the quirk fires with its QuirkRow.Probability, and the
// code then takes the rare path.
type Quirk string

// QuirkRow is a row of the list of quirks.
type QuirkRow struct {
	Name        Quirk
	Description string  // the unusual behaviour when the quirk fires
	Probability float64 // the probability that an active quirk fires when the code reaches it
}

// Quirks lists all quirks. The comment of Probes explains most terms in the descriptions. In addition, a wave is a set
// of writes that a busy store delays and starts together, so that they share log entries (package txn).
func Quirks() []QuirkRow {
	return []QuirkRow{
		{"apply-one", "an apply batch is limited to one entry", 0.25},
		{"append-apart", "the log writes of two ranges are not batched together", 0.25},
		{"sync-anyway", "a log write is synced although it need not be", 0.25},
		{"delay-commit", "a leader delays its commit index and omits heartbeats as if it were busy", 0.25},
		{"gather-appends", "a leader gathers the entries for one of two followers as if it were busy", 0.9},
		{"count-short-list", "a join stores the count of a user's few conversations", 0.3},
		{"short-gap", "a scan reports a few deleted keys as a span that later scans may skip", 0.9},
		{"drop-cache", "an applied entry is evicted from the entry cache at once", 0.25},
		{"truncate-eagerly", "a leader truncates the log as far as it may", 0.25},
		{"refuse-reservation", "a range snapshot is refused", 0.25},
		{"snapshot-unavailable", "creating a range snapshot fails temporarily", 0.25},
		{"read-alone", "reads do not share a quorum round", 0.25},
		{"queue-seems-full", "a proposal is refused as if its queue were full", 0.02},
		{"drop-early", "a message for a range that a split is still creating is dropped", 0.25},
		{"forget-to-tell-gone", "a removed replica is not told about its removal", 0.25},
		{"no-campaign", "the right-hand side of a split waits for an election timeout", 0.25},
		{"coordinator-sleeps", "a coordinator overruns its time limit before it commits", 0.02},
		{"short-time-to-live", "a transaction expires after 15 ms without a heartbeat", 0.25},
		{"small-batches", "a transaction counts as large, and writes its intents one by one", 0.25},
		{"settle-in-steps", "a request to check, commit or abort intents handles only some keys", 0.25},
		{"wait-for-wave", "a wave waits for further writes as long as it may", 0.5},
		{"oracle-seems-far", "a node overlaps its calls to the oracle, and takes transaction ids from its stock", 0.9},
		{"push-overflows", "a leader has no room for a change that it should push", 0.02},
		{"lose-push", "a push is lost although its poll succeeds", 0.02},
		{"command-again", "a coordinator's command is delivered twice, and a third time later", 0.5},
		{"prewrite-again", "prewrites arrive again after their transaction has ended", 0.1},
		{"lock-hot-reads", "a transaction locks the keys that it read, even contended ones", 0.75},
		{"evict-window", "a leader has no room for the recent ids of a busy stream or key", 0.1},
	}
}
