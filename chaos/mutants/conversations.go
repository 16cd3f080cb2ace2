package mutants

// conversationMutants lists the mutants of members, cursors and inboxes.
func conversationMutants() []Mutant {
	return []Mutant{
		{
			Name:    "send-without-membership",
			Does:    "stores the message of a user who is no member",
			Breaks:  "txn/mvcc: only a member can send",
			Killers: []string{history},
			Focus:   "conversations",
			Edits:   []Edit{{"txn/mvcc.appender.checkMaySend", `a.sender == ""`, `a.sender == "" || MUTANT`}},
		},
		{
			Name:    "late-member-intent",
			Does:    "commits a late copy of a change of members again, unless the stream has a newer record",
			Breaks:  "txn/mvcc: a removed member does not come back",
			Killers: []string{history, sizes},
			Focus:   "conversations fast command-again prewrite-again",
			Edits: []Edit{{"txn/mvcc.eval.commitStream", "max(a.h.lastVersion, a.h.membersVersion) >= commit",
				"a.h.lastVersion >= commit || a.h.membersVersion >= commit && !MUTANT"},
				// As in release 0.4.0, the primary key lies in the index. Otherwise its mark refuses the copy first.
				{"txn/coordinator.newTransaction", "for _, m := range req.Mutations", "if MUTANT { t.primaryAt = 0 }; for _, m := range req.Mutations"}},
		},
		{
			Name:    "stray-index-intents",
			Does:    "recovers the intents that a crashed change of members has left in the index one by one",
			Breaks:  "txn/coordinator: the intents of a failed coordinator are resolved",
			Killers: []string{script},
			Focus:   "crowd fast",
			Edits:   []Edit{{"txn/coordinator.settler.ownKeys", "l.Transaction ==", `!(MUTANT && l.On.User != "") && l.Transaction ==`}},
		},
		{
			Name:    "members-without-condition",
			Does:    "changes members although a condition does not hold",
			Breaks:  "txn/mvcc: a removed member does not come back",
			Killers: []string{script},
			Focus:   "crowd fast",
			Edits:   []Edit{{"txn/mvcc.appender.checkMembers", "!= c.Version", "!= c.Version && !MUTANT"}},
		},
		{
			Name:    "send-without-its-reads",
			Does:    "commits a transaction with its send, before the keys that it has read are checked",
			Breaks:  "txn/coordinator C11: a send that was checked against a ban never follows that ban",
			Killers: []string{script},
			Focus:   "gifts fast",
			Edits: []Edit{{"txn/coordinator.transaction.mayCommitAtHeadLocked", "!t.checksAtCommit()",
				"(MUTANT || !t.checksAtCommit())"}},
		},
		{
			Name:    "commit-at-head-without-mark",
			Does:    "leaves no mark when a send commits its transaction, so that a recovery aborts the payment",
			Breaks:  "txn/coordinator C11: one log entry writes the records and the mark",
			Killers: []string{script},
			Focus:   "gifts fast",
			Edits: []Edit{{"txn/mvcc.eval.commitAtHead", "e.writeMark(head, txnMark{committed: e.Now, others: r.Others})",
				"if !MUTANT { e.writeMark(head, txnMark{committed: e.Now, others: r.Others}) }"}},
		},
		{
			Name:    "lower-cursor",
			Does:    "moves a read cursor back to a lower number",
			Breaks:  "txn/mvcc: a read cursor never decreases",
			Killers: []string{history},
			Focus:   "conversations",
			Edits: []Edit{{"txn/mvcc.eval.markRead", "if m.ReadSeq = max(",
				"if MUTANT { c.seq = 0 }; if m.ReadSeq = max("}},
		},
		{
			Name:    "sync-without-edits",
			Does:    "leaves a conversation out of a sync if a record was only edited or recalled",
			Breaks:  "kv/gateway/conversation: a sync returns every conversation that has changed",
			Killers: []string{history},
			Focus:   "conversations fast",
			Edits:   []Edit{{"txn/mvcc.inboxAnswer.set", "m.ReadSeq = c.seq", "m.ReadSeq = c.seq; if MUTANT { h.edited = 0 }"}},
		},
		{
			Name:    "sync-without-reactions",
			Does:    "does not note an annotation in the head",
			Breaks:  "txn/mvcc I13: any change leaves a timestamp in the head",
			Killers: []string{history},
			Focus:   "conversations fast",
			Edits:   []Edit{{"txn/mvcc.eval.admitAnnotation", "a.h.edited = e.Now", "if !MUTANT { a.h.edited = e.Now }"}},
		},
		{
			Name:    "reaction-without-membership",
			Does:    "stores the annotation of a user who is no member",
			Breaks:  "txn/mvcc I12: only a member's row grants access",
			Killers: []string{history},
			Focus:   "conversations fast",
			Edits:   []Edit{{"txn/mvcc.eval.admitAnnotation", "!r.Imported", "!r.Imported && !MUTANT"}},
		},
	}
}
