package mutants

// watchMutants lists the mutants of rounds and of their fan-out.
func watchMutants() []Mutant {
	const resolved = "watch I1: nothing new appears at or below a resolved timestamp"
	return []Mutant{
		{
			Name:    "round-over-intents",
			Does:    "resolves a timestamp without waiting for the transactions that may commit below it",
			Breaks:  resolved,
			Killers: []string{feeds},
			Focus:   "feeds bank",
			Edits:   []Edit{{"txn/mvcc.roundReader.newestVersion", "r.Now); err != nil", "r.Now); err != nil && !MUTANT"}},
		},
		{
			Name:    "round-over-writes",
			Does:    "resolves a timestamp without waiting for the writes in flight",
			Breaks:  resolved,
			Killers: []string{feeds},
			Focus:   "feeds register",
			Edits:   []Edit{{"txn.command.awaitWriters", "return l.WaitUpTo", "if MUTANT { return nil }; return l.WaitUpTo"}},
		},
		{
			Name:    "resolve-by-first-part",
			Does:    "takes the resolved timestamp of a watch from its first range alone",
			Breaks:  resolved,
			Killers: []string{feeds},
			Focus:   "feeds bank",
			Edits:   []Edit{{"kv/gateway/watch.watcher.position", "at = cursor{", "if MUTANT { break }; at = cursor{"}},
		},
		{
			Name:    "lose-round-at-split",
			Does:    "starts the loop of a new range after the round that has met the split",
			Breaks:  "watch I1: a part has sent exactly the changes before its position",
			Killers: []string{feeds},
			Focus:   "feeds bank",
			Edits: []Edit{{"kv/gateway/watch.loop.cut", "parts := l.parts",
				"if MUTANT { right.cursor = cursor{from: l.cursor.horizon()} }; parts := l.parts"}},
		},
	}
}
