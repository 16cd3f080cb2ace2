package mutants

// cacheMutants lists the mutants of the leader's cache of rows.
func cacheMutants() []Mutant {
	const follows = "txn/rowcache I2: a cell that may be used equals the store"
	return []Mutant{
		{
			Name:    "head-across-terms",
			Does:    "uses a head that it has cached in an earlier term, after another store has led the range",
			Breaks:  "txn/rowcache I1: a cell is used only under the stamp under which it was read",
			Killers: []string{history, finalRead, sizes},
			Focus:   "messenger transfer",
			Edits:   []Edit{{"txn/rowcache.Stamp.append", "s.Term)", "map[bool]uint64{false: s.Term}[MUTANT])"}},
		},
		{
			Name:    "cached-removed-member",
			Does:    "keeps a cached member when the member is removed",
			Breaks:  follows,
			Killers: []string{history},
			Focus:   "conversations fast",
			Edits: []Edit{{"txn/rowcache.Change.update", "if old == nil ||",
				"if MUTANT && of.Span && of.Trim == nil && len(op.Value) > 0 && op.Value[0] == 2 { return old }; " +
					"if old == nil ||"}},
		},
		{
			Name:    "cached-redacted-body",
			Does:    "keeps a cached record when the record is redacted",
			Breaks:  follows,
			Killers: []string{history},
			Focus:   "conversations fast",
			Edits: []Edit{{"txn/rowcache.Change.End", "dropsVersion == last {",
				"dropsVersion == last && !(MUTANT && ch.batch.Bytes()[0] == byte(storage.OpDelete) && " +
					"len(op.Key) > 19 && op.Key[len(op.Key)-19] == keys.PartRecords) {"}},
		},
		{
			Name:    "cache-ignores-intents",
			Does:    "keeps a cached row when a transaction locks it",
			Breaks:  "txn/rowcache: a cell with an intent is not used",
			Killers: []string{history, finalRead, sizes, invariant},
			Focus:   "conversations",
			Edits:   []Edit{{"txn/rowcache.Change.update", "ts > keys.NewestVersion", "ts > keys.NewestVersion || MUTANT && ts == 0"}},
		},
	}
}
