package mutants

// cacheMutants lists the mutants of the leader's cache of rows.
func cacheMutants() []Mutant {
	const follows = "txn/rowcache I2: a cell that may be used equals the store"
	const withKeys = "txn I9: cached plaintext is used only while the node has the tenant's keys"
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
			Does:    "caches a removed member as it was before the removal",
			Breaks:  follows,
			Killers: []string{history},
			Focus:   "conversations fast",
			Edits: []Edit{{"txn/rowcache.iter.readConversation", "i.held, ok = mvcc",
				"if key = bytes.Clone(key); MUTANT && stored[0] == 2 && i.store.Next() { _, stored = i.store.Item() }; " +
					"i.held, ok = mvcc"}},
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
		{
			Name:    "page-after-recall",
			Does:    "keeps a cached page when one of its records is recalled",
			Breaks:  follows,
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn/mvcc.UpdatePage", "seq < p.seqs.lo", "seq < p.seqs.lo || MUTANT && seq < p.seqs.hi"}},
		},
		{
			Name:    "page-across-terms",
			Does:    "serves a page that it has cached before another store led the range",
			Breaks:  "txn/rowcache I1: a cell is used only under the stamp under which it was read",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn/rowcache.View.Page", "if !ok {", "if MUTANT && len(v.pageRoom) > 0 { c, ok = parseCell(v.pageRoom, parseStamp(v.pageRoom).append(nil)) }; if !ok {"}},
		},
		{
			Name:    "page-before-joining",
			Does:    "gives a new member the whole cached page",
			Breaks:  "txn/mvcc: a member sees no record from before its first",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn/mvcc.eval.cachedPage", "records, n :=", "if MUTANT { want.lo = p.seqs.lo }; records, n :="}},
		},
		{
			Name:    "page-without-key",
			Does:    "serves a cached page after the tenant's key was revoked",
			Breaks:  withKeys,
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.command.attempt", "sealerFor(ctx, c.Tenant); err != nil", "sealerFor(ctx, c.Tenant); err != nil && !MUTANT"}},
		},
		{
			Name:    "inbox-without-key",
			Does:    "serves a cached inbox after the tenant's key was revoked",
			Breaks:  withKeys,
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.Executor.CachedInbox", "SealerFor(ctx, tenant)", "SealerFor(ctx, tenant); if MUTANT { err = nil }"}},
		},
		{
			Name:    "plaintext-stays",
			Does:    "keeps plaintext in memory after the tenant's key was revoked",
			Breaks:  withKeys,
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.Executor.RunSweeps", "e.cfg.HasKeys == nil", "e.cfg.HasKeys == nil || MUTANT"}},
		},
		{
			Name:    "inbox-without-lease",
			Does:    "serves a cached inbox although the store may have been deposed",
			Breaks:  "txn I4: no answer comes from a state that may be stale",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.inboxPass.rangeOf", "e.cfg.Leased(stamp.Range, stamp.Term)", "(e.cfg.Leased(stamp.Range, stamp.Term) || MUTANT)"}},
		},
		{
			Name:    "inbox-without-share",
			Does:    "does not count a cached inbox towards its tenant's share of the node",
			Breaks:  "txn/fair: all work of a tenant is admitted",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn.Executor.CachedInbox", "s != nil", "s != nil && !MUTANT"}},
		},
		{
			Name:    "inbox-without-quota",
			Does:    "does not charge the conversations of a cached inbox to its tenant's quota",
			Breaks:  "kv/tenant/quota: a call's price does not depend on the leader's caches",
			Killers: []string{ownTest},
			Edits:   []Edit{{"kv/gateway/conversation.inbox.readAll", "in.reads += len(names)", "if !ok || !MUTANT { in.reads += len(names) }"}},
		},
	}
}
