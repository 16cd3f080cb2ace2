package fault

// Quirk names a place where the code can behave in a legal but rare way on demand. In each run a quirk is either
// active or not. An active quirk fires now and then.
type Quirk string

// QuirkRow is a row of the list of quirks.
type QuirkRow struct {
	Name        Quirk
	Description string
	Probability float64 // the probability that an active quirk fires when the code reaches it
}

// Quirks lists all quirks.
func Quirks() []QuirkRow {
	return []QuirkRow{
		{"apply-one", "an apply batch is limited to one entry", 0.25},
		{"append-apart", "two ranges' log writes do not share a step", 0.25},
		{"sync-anyway", "a log write is synced although it need not be", 0.25},
		{"delay-commit", "a leader holds back a commit index as if its range were busy", 0.25},
		{"drop-cache", "an applied entry leaves the entry cache at once", 0.25},
		{"truncate-eagerly", "a leader truncates the log as far as it may", 0.25},
		{"refuse-reservation", "a range snapshot is refused", 0.25},
		{"snapshot-unavailable", "no range snapshot can be made just now", 0.25},
		{"read-alone", "reads do not share a quorum round", 0.25},
		{"queue-seems-full", "a proposal is refused as if its queue were full", 0.02},
		{"drop-early", "a message for a right-hand side that is being made is dropped", 0.25},
		{"forget-to-tell-gone", "a replica that was removed is not told", 0.25},
		{"no-campaign", "the right-hand side of a split waits for an election timeout", 0.25},
		{"coordinator-sleeps", "a coordinator overruns its time limit before it commits", 0.02},
		{"short-time-to-live", "a transaction has milliseconds to commit or send a heartbeat", 0.25},
		{"small-batches", "a transaction counts as large, and writes its intents one by one", 0.25},
		{"settle-in-steps", "a range settles only some of the keys of a request", 0.25},
		{"command-again", "a coordinator's command arrives twice, and once more later", 0.5},
		{"prewrite-again", "prewrites arrive again after their transaction has ended", 0.1},
		{"lock-hot-reads", "a transaction locks keys that it has read even if they are hot", 0.75},
	}
}
