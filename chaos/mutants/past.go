package mutants

// pastReadMutants lists the mutants of follower reads and barriers.
func pastReadMutants() []Mutant {
	return []Mutant{
		{
			Name:    "read-above-closed",
			Does:    "lets a follower read without waiting until the timestamp is closed",
			Breaks:  "txn I11: a follower has all writes at or below the timestamp of its read",
			Killers: []string{script},
			Focus:   "followers delay-commit",
			Edits: []Edit{
				{"txn.command.coveredBy", "return cl.at",
					"return MUTANT && c.ReadAt != 0 || cl.at"},
			},
		},
		{
			Name:    "closed-without-index",
			Does:    "sends a closed timestamp without its log index",
			Breaks:  "txn I11: a follower has all writes at or below the timestamp of its read",
			Killers: []string{script},
			Focus:   "followers delay-commit",
			Edits: []Edit{
				{"txn/mvcc.Command.closeTimestamp", "return &internalpb",
					"if MUTANT { e.Applied = 0 }; return &internalpb"},
			},
		},
		{
			Name:    "close-over-writes",
			Does:    "closes a timestamp without waiting for the writes in flight",
			Breaks:  "txn I11: a follower has all writes at or below the timestamp of its read",
			Killers: []string{script},
			Focus:   "followers bank",
			Edits: []Edit{
				{"txn/mvcc.Command.closeTimestamp", "c.PointRead,",
					"if MUTANT { c.Spans = nil }; c.PointRead,"},
			},
		},
		{
			Name:    "ignore-staleness",
			Does:    "lets a follower read at a closed timestamp, however old",
			Breaks:  "a follower read is no older than the caller allows",
			Killers: []string{script},
			Focus:   "followers",
			Edits: []Edit{
				{"txn.command.ageMax", "return ",
					"if MUTANT { return time.Hour }; return "},
			},
		},
		{
			Name:    "ignore-barriers",
			Does:    "lets garbage collection advance past a barrier",
			Breaks:  "a read at a barrier is answered",
			Killers: []string{script},
			Focus:   "barrier short-history",
			Edits: []Edit{
				{"kv/tenant/hold.At", "if r != nil", "if r != nil && !MUTANT"},
			},
		},
		{
			Name:    "neighbours-safe-point",
			Does:    "refuses a tenant's reads below the highest safe point in its range",
			Breaks:  "a read at a barrier is answered",
			Killers: []string{script},
			Focus:   "barrier short-history",
			Edits: []Edit{
				{"proto/safepoint.Of", "if len(parts) == 0", "if MUTANT || len(parts) == 0"},
			},
		},
		{
			Name:    "collect-held-tenant",
			Does:    "collects a held tenant's versions at the safe point of its neighbours",
			Breaks:  "txn/mvcc I8: garbage collection changes no read at or above the tenant's safe point",
			Killers: []string{script, past},
			Focus:   "barrier short-history",
			Edits: []Edit{
				{"txn/mvcc.Walk.enter", "w.next, _, _ =", "if MUTANT { w.safe = w.wanted.Max() }; w.next, _, _ ="},
			},
		},
		{
			Name:    "late-barrier",
			Does:    "accepts a barrier below the safe point",
			Breaks:  "txn/mvcc I10: a tenant's safe point never decreases",
			Killers: []string{script},
			Focus:   "barrier short-history",
			Edits: []Edit{
				{"txn/mvcc.eval.setBarrier", "case at < safe",
					"case !MUTANT && at < safe"},
			},
		},
	}
}
