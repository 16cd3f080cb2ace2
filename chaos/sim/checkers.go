package sim

// The checkers that can end a run, as named in Result.Checker. A workload's checker has the name of the
// workload.
const (
	OneLeader       = "one-leader"          // a term has at most one leader
	Leases          = "leases"              // no store leads keys on which another one has a lease
	Reads           = "reads"               // a leader that may answer a read has all earlier writes
	StepDown        = "step-down"           // a leader that hears from no other store steps down
	LogMatching     = "log-matching"        // replicas have the same committed entries
	Completeness    = "leader-completeness" // a new leader has everything that was committed before
	CommitForward   = "commit-forward"      // the commit index never goes back while a process lives
	ReplicaEquality = "replica-equality"    // replicas are identical at the same applied index
	LogPlace        = "log-place"           // no entry is truncated before it is applied
	Spans           = "spans"               // ranges of a store do not overlap
	Tombstones      = "tombstones"          // a removed replica does not come back
	EvalTerm        = "eval-term"           // a write is in the log with the term of its evaluation
	Boot            = "boot"                // a store starts from the data on its disk
	Fatal           = "fatal"               // a core stopped because its log or its state is damaged
	Rest            = "rest"                // without faults the cluster converges
	FinalRead       = "final-read"          // everything can be read at the end
	Sizes           = "sizes"               // a range's recorded size is the size of its data
	Leftovers       = "leftovers"           // a store holds data of its ranges only
	Rot             = "rot"                 // a flipped bit is detected
	Timestamps      = "timestamps"          // a new timestamp is above all earlier ones
	Time            = "time"                // the oracle's time is near the true time
	Voters          = "voters"              // no range that had three voters is left with fewer
	ClearText       = "clear-text"          // no disk and no message contains a value in clear
	Panic           = "panic"               // an assertion in the code failed
	Past            = "past"                // garbage collection changes nothing that can be read
	Script          = "script"              // a script gets the answers that it expects
	Invariant       = "invariant"           // any other failure
)
