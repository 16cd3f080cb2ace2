package sim

// The checkers that can fail a run, as named in Result.Checker, each with the condition that it requires. If the
// history of a workload fails a check, Result.Checker is the name of that workload instead.
const (
	OneLeader       = "one-leader"          // a term has at most one leader
	Leases          = "leases"              // no store leads keys on which another store has a lease
	Reads           = "reads"               // a leader applies earlier writes before it serves reads
	StepDown        = "step-down"           // a leader that hears from no other store steps down
	LogMatching     = "log-matching"        // replicas have the same committed entries
	Completeness    = "leader-completeness" // a new leader has everything that was committed before
	CommitForward   = "commit-forward"      // the commit index never goes back while a process lives
	ReplicaEquality = "replica-equality"    // replicas are identical at the same applied index
	LogPlace        = "log-place"           // only applied entries are truncated; no apply is undone
	Spans           = "spans"               // ranges of a store do not overlap
	Tombstones      = "tombstones"          // a removed replica does not come back
	EvalTerm        = "eval-term"           // a write is logged in the term in which it was evaluated
	Boot            = "boot"                // a store starts from the data on its disk
	Fatal           = "fatal"               // no core stops because its log or its state is damaged
	Rest            = "rest"                // the cluster converges once the faults have ended
	FinalRead       = "final-read"          // everything can be read at the end
	Sizes           = "sizes"               // a range's recorded size is the size of its data
	Leftovers       = "leftovers"           // a store holds data of its ranges only
	Rot             = "rot"                 // a flipped bit is detected
	Timestamps      = "timestamps"          // a new timestamp is above all earlier ones
	Time            = "time"                // the oracle's time is near the true time
	Voters          = "voters"              // no range that had three voters is left with fewer
	ClearText       = "clear-text"          // no disk and no message contains an unencrypted value
	Panic           = "panic"               // the code does not panic
	Past            = "past"                // garbage collection changes no readable data
	Script          = "script"              // a script gets the answers that it expects
	Feeds           = "feeds"               // watches deliver exactly the commits, and none at or below a resolved timestamp
	Versions        = "versions"            // the cluster's version never passes the format of a store
	Residency       = "residency"           // a store that confirms that a tenant has left has none of its rows
	Tables          = "tables"              // every member has the table of a committed entry, and no loaded row is lost
	Invariant       = "invariant"           // any other condition
)
