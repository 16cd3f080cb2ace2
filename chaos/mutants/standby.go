package mutants

// standbyMutants are found by the tests TestMutants of kv/standby/follow and chaos/suite/standby.
func standbyMutants() []Mutant {
	return []Mutant{
		{
			Name:    "half-a-round",
			Does:    "opens a standby without the rest of an interrupted round",
			Breaks:  "kv/standby/follow I1: a standby reaches a consistent state without its primary",
			Killers: []string{ownTest},
			Edits:   []Edit{{"kv/standby/follow.job.applyStaged", "if to == 0 {", "if to == 0 || MUTANT {"}},
		},
		{
			Name:    "round-skips-proposals",
			Does:    "reads the journal without waiting for the proposals in flight",
			Breaks:  "txn I16: a round has all entries up to its timestamp",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.Executor.awaitPairedWriters", "done == own", "done == own || MUTANT"}},
		},
		{
			Name:    "drop-paired-head",
			Does:    "removes the head of a paired tenant's deleted stream",
			Breaks:  "txn/mvcc I5: a stream's next record lies in the range of its tail, also on the standby",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"txn/mvcc.appender.purge", "a.Paired", "a.Paired && !MUTANT"},
				{"txn/mvcc.sweep.stream", "!s.pairingOf(key).Journalled()", "(MUTANT || !s.pairingOf(key).Journalled())"},
			},
		},
		{
			Name:    "late-patch",
			Does:    "applies a delayed patch of an earlier round",
			Breaks:  "txn I17: a range applies no patch after one with a higher step",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.command.isLatePatch", "return patches", "return !MUTANT && patches"}},
		},
		{
			Name:    "open-before-the-cut",
			Does:    "opens a standby whose oracle has not passed the primary's last timestamp",
			Breaks:  "txn/mvcc I3: a new version lies above all versions of its key",
			Killers: []string{ownTest},
			Edits:   []Edit{{"kv/standby/follow.Follower.awaitClock", "now > at", "now > at || MUTANT"}},
		},
		{
			Name:    "returning-primary-serves",
			Does:    "serves a paired tenant after a full stop, before the peer has answered",
			Breaks:  "kv/standby/pair I4: a primary that may have been replaced does not serve",
			Killers: []string{ownTest},
			Edits:   []Edit{{"kv/standby/pair.waits", "return ", "return !MUTANT && "}},
		},
	}
}
