package mutants

// watchMutants lists the mutants of rounds, of pushes and of their fan-out.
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
			Edits:   []Edit{{"kv/gateway/watch.watcher.position", "len(w.parts) == 1", "MUTANT || len(w.parts) == 1"}},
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
		{
			Name:    "drop-push",
			Does:    "goes on with a subscription after it has had no room for a change",
			Breaks:  "txn/push I1: a push has every version of its interval",
			Killers: []string{feeds},
			Focus:   "feeds register push-overflows",
			Edits: []Edit{{"txn/push.Subscription.add", "s.hold(row, sealer)",
				"if MUTANT && s.overflows() { continue }; s.hold(row, sealer)"}},
		},
		{
			Name:    "ignore-lost-push",
			Does:    "publishes a push although the one before it is missing",
			Breaks:  "watch I5: a loop takes a push only if it begins at the loop's cursor",
			Killers: []string{feeds},
			Focus:   "feeds register lose-push",
			Edits:   []Edit{{"kv/gateway/watch.loop.publishPushes", "if l.cursor != ", "if !MUTANT && l.cursor != "}},
		},
		{
			Name:    "push-over-intents",
			Does:    "pushes up to a timestamp below which an open transaction may commit",
			Breaks:  resolved,
			Killers: []string{feeds},
			Focus:   "feeds bank",
			Edits:   []Edit{{"txn/push.Subscription.resolved", "written != 0", "written != 0 && !MUTANT"}},
		},
		{
			Name:    "push-over-writes",
			Does:    "pushes up to a timestamp without waiting for the groups in flight",
			Breaks:  resolved,
			Killers: []string{feeds},
			Focus:   "feeds register",
			Edits:   []Edit{{"txn/push.Lane.resolved", "at = min(at, g.floor)", "if MUTANT { break }; at = min(at, g.floor)"}},
		},
		{
			Name:    "close-without-confirming",
			Does:    "closes a timestamp for subscriptions without checking that it still leads the range",
			Breaks:  resolved,
			Killers: []string{feeds},
			Focus:   "feeds register strand",
			Edits: []Edit{{"txn.Executor.confirmReign", "return e.cfg", "return MUTANT || e.cfg"},
				{"txn.Executor.reignsOver", "return err == nil", "return MUTANT || err == nil"}},
		},
		{
			Name:    "interest-after-catch-up",
			Does:    "lets a user catch up before the leaders know that the node wants the user's conversations",
			Breaks:  "kv/gateway/online I6: whatever a leader has left out is older than the read",
			Killers: []string{ownTest},
			Edits: []Edit{{"kv/gateway/online.feed.readConversations", "if err := f.source.AwaitWanted",
				"if MUTANT {} else if err := f.source.AwaitWanted"}},
		},
		{
			Name:    "forget-interest-at-new-leader",
			Does:    "tells a new leader only of the conversations that are wanted from then on",
			Breaks:  "kv/gateway/online I6: the feed gets the changes of the streams that it wants",
			Killers: []string{ownTest},
			Edits: []Edit{{"kv/gateway/watch.filter.nextUpdate", "if in.copy == nil || ",
				"if MUTANT && in.copy != nil && in.copy.store != store { in.copy = &interestCopy{store: store, id: newID(), unsent: in.copy.unsent} }; " +
					"if in.copy == nil || "}},
		},
		{
			Name:    "filter-after-join",
			Does:    "leaves out the messages between a join and the subscriber's next update",
			Breaks:  "txn/push I6: a stream passes until its change of members is handled",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn/push.Subscription.needs", "s.unhandled[stream] != 0", "s.unhandled[stream] != 0 && !MUTANT"}},
		},
	}
}
