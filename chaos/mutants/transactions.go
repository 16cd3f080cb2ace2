package mutants

// transactionMutants lists the mutants of isolation, of the commit protocol, and of the commands that the simulator's
// scripts test. To push a transaction means to force it to commit above the timestamp of a read.
func transactionMutants() []Mutant {
	return []Mutant{
		{
			Name:    "read-under-intent",
			Does:    "lets reads, but not writes, ignore intents",
			Breaks:  "txn I3: a read sees all writes below its timestamp",
			Killers: []string{history},
			Focus:   "bank",
			Edits: []Edit{
				{"txn.command.evaluate", "res, err := mvcc.",
					"if MUTANT && c.Kind != mvcc.KindWrite { env.IntentCutoff = 1 }; res, err := mvcc."},
			},
		},
		{
			Name:    "prewrite-unchecked",
			Does:    "prewrites keys that were changed since they were read",
			Breaks:  "txn/coordinator: transactions are serializable",
			Killers: []string{history},
			Focus:   "bank",
			Edits: []Edit{
				{"txn/mvcc.eval.prewrite", "if err := e.checkConditions(",
					"if MUTANT { c.conditions = nil }; if err := e.checkConditions("},
			},
		},
		{
			Name:    "others-before-primary",
			Does:    "commits the other keys before the primary key",
			Breaks:  "txn/coordinator C2: the outcome is decided on the primary key",
			Killers: []string{history},
			Focus:   "bank coordinator-sleeps",
			Edits: []Edit{
				{"txn/coordinator.transaction.commitPrimary", "if fault.Buggify(", `
	if MUTANT {
		_, _ = t.settleOthers(ctx, internalpb.SettleRequest_STEP_COMMIT, commit, t.others)
	}
	if fault.Buggify(`},
			},
		},
		{
			Name:    "abort-without-mark",
			Does:    "does not record an abort (no mark), so that late prewrites succeed",
			Breaks:  "txn/coordinator C5: a mark refuses a late prewrite",
			Killers: []string{script},
			Focus:   "sweep fast command-again prewrite-again",
			Edits: []Edit{
				{"txn/mvcc.eval.writeMark", "if mark.committed != 0",
					"if MUTANT && mark.committed == 0 { return }; if mark.committed != 0"},
			},
		},
		{
			Name:    "retry-unknown",
			Does:    "retries a transaction whose outcome is unknown",
			Breaks:  "kv/client: a transaction takes effect at most once",
			Killers: []string{history},
			Focus:   "snapshot client-cut crash-all",
			Edits: []Edit{
				{"kv/client.Tx.run", "conflict && !isAmbiguous(err)",
					"conflict && !isAmbiguous(err) || MUTANT && isAmbiguous(err)"},
			},
		},
		{
			Name:    "intent-below-reads",
			Does:    "dates an intent at its transaction's start, below reads made since then",
			Breaks:  "txn/coordinator C1: an intent takes its timestamp under its latches",
			Killers: []string{history},
			Focus:   "bank snapshot fast",
			Edits: []Edit{
				{"txn/mvcc.eval.lockMutation", "h, value := e.header(", `
	if MUTANT {
		in.written = max(e.txnStart, last.ts+1)
		defer func() { written = in.written }()
	}
	h, value := e.header(`},
			},
		},
		{
			Name:    "commit-below-push",
			Does:    "gives a large transaction's primary intent a timestamp below earlier pushes",
			Breaks:  "txn/coordinator: a pushed transaction commits above the push",
			Killers: []string{history},
			Focus:   "bank fast small-batches",
			Edits: []Edit{
				{"txn/mvcc.eval.lockMutation", "e.set(keys.Data(key)", `
	if MUTANT && in.primary && in.large {
		in.written = max(e.txnStart, last.ts+1)
		defer func() { written = in.written }()
	}
	e.set(keys.Data(key)`},
			},
		},
		{
			Name:    "push-past-primary",
			Does:    "pushes a transaction whose primary intent is older than the read",
			Breaks:  "txn/coordinator: a pushed transaction commits above the push",
			Killers: []string{history},
			Focus:   "bank fast small-batches",
			Edits: []Edit{
				{"txn/mvcc.eval.push", "in.written > e.Now",
					"in.written > e.Now || MUTANT"},
			},
		},
		{
			Name:    "push-committed",
			Does:    "lets a read push a transaction that has already committed below it",
			Breaks:  "txn/coordinator: a pushed transaction commits above the push",
			Killers: []string{history},
			Focus:   "bank fast small-batches",
			Edits: []Edit{
				{"txn/mvcc.eval.push", "mark.committed == 0",
					"mark.committed == 0 || MUTANT"},
			},
		},
		{
			Name:    "reader-sends-heartbeat",
			Does:    "extends a transaction's time limit whenever a command looks up its outcome",
			Breaks:  "txn/coordinator: the intents of a failed coordinator are resolved",
			Killers: []string{finalRead},
			Focus:   "bank crash-all",
			Edits: []Edit{
				{"txn/coordinator.Coordinator.recoverIfExpired", "until, err := ",
					"if MUTANT { _, _ = s.keepAlive(ctx, now.Physical()+timeLimitMillis) }; until, err := "},
			},
		},
		{
			Name:    "cached-timestamp",
			Does:    "reads at the last timestamp that the node has seen",
			Breaks:  "txn: a read sees all writes that were answered before it",
			Killers: []string{history},
			Focus:   "fork transfer",
			Edits: []Edit{
				{"txn.command.readTimestamp", "at := c.ReadAt",
					"at := c.ReadAt; if MUTANT && at == 0 { at = c.e.maxSeenTS.Load() }"},
			},
		},
		{
			Name:    "read-from-stock",
			Does:    "checks the conditions of a commit without writes at a timestamp from the stock",
			Breaks:  "txn/coordinator C10: nothing is read at a timestamp from the stock",
			Killers: []string{ownTest},
			Edits:   []Edit{{"txn/coordinator.Coordinator.commit", "len(req.Appends) > 0)", "len(req.Appends) > 0 || MUTANT)"}},
		},
		{
			Name:    "begin-from-stock",
			Does:    "gives a transaction a snapshot from the stock",
			Breaks:  "txn/coordinator C10: nothing is read at a timestamp from the stock",
			Killers: []string{ownTest},
			Edits: []Edit{{"txn/coordinator.Coordinator.Begin", "return c.cfg",
				"if MUTANT { if b, ok := c.takeFromStock(); ok { return b.start, nil } }; return c.cfg"}},
		},
		{
			Name:    "check-after-commit",
			Does:    "validates a transaction's reads only after its prewrites have committed it",
			Breaks:  "txn/coordinator: transactions are serializable",
			Killers: []string{script, history},
			Focus:   "write-skew sweep short-time-to-live crash",
			Edits: []Edit{
				{"txn/coordinator.transaction.prewritePart", "r.Part.RequestId = ",
					"r.OneRound = r.OneRound || MUTANT; r.Part.RequestId = "},
			},
		},
		{
			Name:    "ignore-reads-elsewhere",
			Does:    "skips validating reads in other ranges if all writes are in one range",
			Breaks:  "txn/coordinator: transactions are serializable",
			Killers: []string{history},
			Focus:   "write-skew",
			Edits: []Edit{
				{"txn/coordinator.transaction.check", "for i, u := range", `
	if MUTANT {
		if parts, _ := DivideByRange(ctx, t.c.cfg.Ranges, t.locks, bytes.Clone); len(parts) == 1 {
			return nil
		}
	}
	for i, u := range`},
			},
		},
		{
			Name:    "write-under-read-lock",
			Does:    "lets writes ignore lock-only intents",
			Breaks:  "txn/coordinator C6: a key with a lock-only intent does not change",
			Killers: []string{history, sizes},
			Focus:   "write-skew lock-hot-reads",
			Edits: []Edit{
				{"txn/mvcc.eval.checkIntent", "e.getsNewest", "e.getsNewest || MUTANT"},
			},
		},
		{
			Name:    "ignore-phantoms",
			Does:    "does not check the spans that a transaction has scanned",
			Breaks:  "txn/coordinator: transactions are serializable",
			Killers: []string{script},
			Focus:   "ledger",
			Edits: []Edit{
				{"txn/mvcc.eval.checkUnchanged", "uint64(ts) > u.Since",
					"uint64(ts) > u.Since && !MUTANT"},
			},
		},
		{
			Name:    "stale-own-write",
			Does:    "returns a key's stored value to a transaction that has overwritten it",
			Breaks:  "kv/client: a transaction reads its own writes",
			Killers: []string{history},
			Focus:   "list-append",
			Edits: []Edit{
				{"kv/client.Tx.get", "; ok {",
					"; ok && !MUTANT {"},
			},
		},
		{
			Name:    "snapshot-unchecked",
			Does:    "skips the check for write conflicts under snapshot isolation",
			Breaks:  "kv/client: snapshot isolation loses no update",
			Killers: []string{history},
			Focus:   "snapshot",
			Edits: []Edit{
				{"kv/client.Tx.replaceReadsByWrites", "tx.read, tx.scanned = ",
					"if MUTANT { clear(versions) }; tx.read, tx.scanned = "},
			},
		},
		{
			Name:    "delete-newer-keys",
			Does:    "lets a DeleteRange delete keys that were written after its timestamp",
			Breaks:  "txn/mvcc: a DeleteRange is idempotent",
			Killers: []string{script},
			Focus:   "sweep",
			Edits: []Edit{
				{"txn/mvcc.eval.deleteRange", "last.ts <= at",
					"(last.ts <= at || MUTANT)"},
			},
		},
		{
			Name:    "forget-truncated",
			Does:    "appends a resent record again if the original was truncated",
			Breaks:  "txn/mvcc: a stream recognises a record that is sent again",
			Killers: []string{script},
			Focus:   "resend",
			Edits: []Edit{
				{"txn/mvcc.appender.find", "if !ok {",
					"if !ok || MUTANT && seq < a.h.floor {"},
			},
		},
	}
}
