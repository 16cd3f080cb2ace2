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
				"a.h.lastVersion >= commit || a.h.membersVersion >= commit && !MUTANT"}},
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
			Edits:   []Edit{{"txn/mvcc.eval.inboxEntry", "m.ReadSeq = c.seq", "m.ReadSeq = c.seq; if MUTANT { h.edited = 0 }"}},
		},
	}
}
