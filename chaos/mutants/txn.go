package mutants

// evaluationMutants lists the mutants in the code that evaluates commands. A busy key is a key that is written often.
func evaluationMutants() []Mutant {
	return []Mutant{
		{
			Name: "unconfirmed-reads",
			Does: "answers reads from the local applied state without confirming the " +
				"leadership",
			Breaks:  "txn I4: no answer comes from a state that may be stale",
			Killers: []string{history},
			Focus:   "monotonic strand",
			Edits: []Edit{
				{"txn.command.confirm", "return ", "if MUTANT { return nil }; return "},
			},
		},
		{
			Name:    "keep-changed-versions",
			Does:    "does not update a key's cached newest version when the key changes",
			Breaks:  "txn I9: a cached version is the newest",
			Killers: []string{history, finalRead},
			Focus:   "monotonic",
			Edits: []Edit{
				{"txn/rowcache.Change.update", "of.Class == mvcc.NoCache", "of.Class == mvcc.NoCache || MUTANT && of.Class == mvcc.CachePlain"},
			},
		},
		{
			Name:    "skip-latches",
			Does:    "evaluates writes to the same keys concurrently",
			Breaks:  "txn I1: commands on the same keys do not overlap",
			Killers: []string{sizes, history, invariant, finalRead},
			Focus:   "counter",
			Edits: []Edit{
				{"txn.command.write",
					"if !w.ownEntry", "if MUTANT { w.guard.spans = nil }; if !w.ownEntry"},
			},
		},
		{
			Name:    "blind-chain",
			Does:    "evaluates a write without seeing the earlier writes in the same log entry",
			Breaks:  "txn I1: writes of one log entry take place one after the other",
			Killers: []string{sizes, history, invariant, finalRead},
			Focus:   "counter streams",
			Edits: []Edit{
				{"txn.group.evaluateOn", "w.evaluate(reader, cached)", "if MUTANT { reader = view }; w.evaluate(reader, cached)"},
			},
		},
		{
			Name:    "skip-read-wait",
			Does:    "reads at a timestamp without waiting for writers with earlier timestamps",
			Breaks:  "txn I3: a read sees all writes below its timestamp",
			Killers: []string{history},
			Focus:   "fork",
			Edits: []Edit{
				{"txn.command.readAt", "c.awaitWriters(ctx); err != nil",
					"func() error { if MUTANT { return nil }; return c.awaitWriters(ctx) }(); err != nil"},
			},
		},
		{
			Name:    "get-overtakes-write",
			Does:    "reads the newest state without waiting for writes that have a timestamp",
			Breaks:  "txn I12: a read of the newest state agrees with the order of timestamps",
			Killers: []string{history},
			Focus:   "register",
			Edits: []Edit{
				{"txn.command.readLatest", "c.awaitWriters(ctx); err != nil",
					"func() error { if MUTANT { return nil }; return c.awaitWriters(ctx) }(); err != nil"},
			},
		},
		{
			Name:    "skip-read-epoch",
			Does:    "reads keys that a split has moved to another range",
			Breaks:  "I5: a key is read in the range that has it",
			Killers: []string{history, finalRead},
			Focus:   "set split unsplit",
			Edits: []Edit{
				{"txn.command.checkEpoch",
					"if c.state", "if !(MUTANT && c.Kind != mvcc.KindWrite) && c.state"},
				{"txn.command.evaluate", "env := c.e.envs.Get().(*mvcc.Env)", `
	if MUTANT && c.Kind != mvcc.KindWrite {
		c.state.Descriptor = &internalpb.Descriptor{Epoch: c.state.Descriptor.GetEpoch()} // no bounds
	}
	env := c.e.envs.Get().(*mvcc.Env)`},
			},
		},
		{
			Name:    "other-tenants-key",
			Does:    "reads the key of the tenant with the next lower id",
			Breaks:  "a tenant sees its own data only",
			Killers: []string{history, finalRead},
			Focus:   "canary",
			Edits: []Edit{
				{"txn.command.executeOrWait", "resp, err := c.execute(ctx)", `
	if _, get := c.Message.(*vipkvpb.GetRequest); MUTANT && get && c.Tenant > 1 {
		c.Tenant--
	}
	resp, err := c.execute(ctx)`},
			},
		},
		{
			Name:    "join-other-request",
			Does:    "answers a write with the outcome of another write with the same request id",
			Breaks:  "txn: a retry joins the write in flight only if it is the same request",
			Killers: []string{history},
			Focus:   "register",
			Edits: []Edit{
				{"txn.lane.addCaller", "if gproto.Equal(", "if MUTANT || gproto.Equal("},
			},
		},
		{
			Name:    "forget-busy-ids",
			Does:    "does not remember the request ids of a busy key's new versions",
			Breaks:  "txn/mvcc: a retried write to a busy key finds its earlier attempt",
			Killers: []string{history, finalRead},
			Focus:   "register impatient transfer",
			Edits: []Edit{
				{"txn/mvcc.recentIDs.add", "r.versions = append(r.versions, v)",
					"if MUTANT { v.id = reqid.ID{} }; r.versions = append(r.versions, v)"},
			},
		},
		{
			Name:    "stale-busy-ids",
			Does:    "uses the remembered request ids of a busy key even if the key has changed",
			Breaks:  "txn/mvcc: the remembered ids belong to one version of their key",
			Killers: []string{history, finalRead},
			Focus:   "register bank impatient transfer loss",
			Edits: []Edit{
				{"txn/mvcc.recentIDs.isCurrent", "r.versions[n-1].ts == newest",
					"(MUTANT || r.versions[n-1].ts == newest)"},
			},
		},
		{
			Name: "stale-window",
			Does: "uses a stream's cached idempotency window even if the stream's head " +
				"has changed",
			Breaks:  "txn/mvcc: a window belongs to one version of its stream's head",
			Killers: []string{history, finalRead},
			Focus:   "messenger transfer",
			Edits: []Edit{
				{"txn/mvcc.appender.loadWindow",
					"w.version == a.h.version", "MUTANT || w.version == a.h.version"},
			},
		},
		{
			Name:    "forget-requests",
			Does:    "carries out a request again each time it arrives",
			Breaks:  "kv/gateway I2: a write takes effect at most once per request id",
			Killers: []string{history, finalRead, invariant},
			Focus:   "register loss client-cut",
			Edits: []Edit{
				{"txn/mvcc.eval.commit", "if c.id != nil", "if !MUTANT && c.id != nil"},
				{"txn/mvcc.appender.seqOf", "return a.window",
					"if MUTANT && id.source == idRequest { return 0, false }; return a.window"},
			},
		},
		{
			Name:    "forget-clients",
			Does:    "appends a record again each time its client sends it",
			Breaks:  "txn/mvcc: a stream recognises a record that is sent again",
			Killers: []string{history},
			Focus:   "messenger loss",
			Edits: []Edit{
				{"txn/mvcc.appender.seqOf", "ok bool) {",
					"ok bool) { if MUTANT && id.source == idClient { return 0, false }"},
				{"txn/mvcc.appender.moveFloor", "if a.h.floor >", "if !MUTANT && a.h.floor >"},
			},
		},
		{
			Name:    "read-past-moment",
			Does:    "reads the newest version instead of the one at the read's timestamp",
			Breaks:  "txn/mvcc: a read of several keys sees one moment",
			Killers: []string{history},
			Focus:   "bank",
			Edits: []Edit{
				{"txn/mvcc.eval.lookup", "f.ts <= newest",
					"f.ts <= newest || MUTANT && f.kind != kindMark"},
			},
		},
		{
			Name:    "skip-condition",
			Does:    "writes even if a condition does not hold",
			Breaks:  "txn/mvcc: a conditional write needs its condition to hold",
			Killers: []string{history, finalRead},
			Focus:   "counter",
			Edits: []Edit{
				{"txn/mvcc.eval.condition",
					"actual != c.Version", "actual != c.Version && !MUTANT"},
			},
		},
		{
			Name:    "half-commit",
			Does:    "makes only the first mutation of a commit but reports success for all",
			Breaks:  "txn/mvcc: a commit is atomic",
			Killers: []string{history},
			Focus:   "bank unsplit",
			Edits: []Edit{
				{"txn/mvcc.eval.commit", "id := c.id",
					"if MUTANT && i > 0 && e.Tenant != proto.SystemTenant { break }; id := c.id"},
			},
		},
		{
			Name:    "collect-tombstone-first",
			Does:    "removes a tombstone before the versions below it",
			Breaks:  "txn/mvcc I8: a deleted key never comes back",
			Killers: []string{past, history},
			Focus:   "sweep short-history",
			Edits: []Edit{
				{"txn/mvcc.sweep.remove", "if len(doomed) <",
					"if MUTANT && history.dead { doomed = doomed[:1] }; if len(doomed) <"},
			},
		},
		{
			Name:    "collect-visible",
			Does:    "removes the version that a read at the safe point returns",
			Breaks:  "txn/mvcc I8: no read at or above the safe point changes",
			Killers: []string{past, history},
			Focus:   "bank short-history",
			Edits: []Edit{
				{"txn/mvcc.sweep.remove", "doomed :=",
					"if MUTANT && !history.noNewer { history.dead = true }; doomed :="},
			},
		},
		{
			Name:    "read-below-safe-point",
			Does:    "answers reads at timestamps whose versions may be gone",
			Breaks:  "txn/mvcc I8: a read below the safe point is refused",
			Killers: []string{history},
			Focus:   "bank short-history",
			Edits: []Edit{
				{"txn/mvcc.Env.checkReadTS", "if at >=", "if MUTANT || at >="},
			},
		},
		{
			Name:    "ignore-intents",
			Does:    "reads and writes keys that a transaction has locked",
			Breaks:  "txn/coordinator C1: commands wait for the intents that they meet",
			Killers: []string{history, sizes, invariant},
			Focus:   "bank",
			Edits: []Edit{
				{"txn/mvcc.eval.checkIntent", "if in.start", "if MUTANT || in.start"},
			},
		},
		{
			Name:    "answer-before-commit",
			Does:    "acknowledges a two-phase commit after its first phase",
			Breaks:  "txn/coordinator C2: the outcome is decided on the primary key",
			Killers: []string{history, sizes, finalRead},
			Focus:   "write-skew",
			Edits: []Edit{
				{"txn/coordinator.transaction.commit", "if err == nil && !t.oneRound",
					"if err == nil && !t.oneRound && !MUTANT"},
			},
		},
		{
			Name:    "abort-unasked",
			Does:    "aborts a transaction without checking the outcome on its primary key",
			Breaks:  "txn/coordinator C2: the outcome is decided on the primary key",
			Killers: []string{history, finalRead},
			Focus:   "bank coordinator-sleeps crash",
			Edits: []Edit{
				{"txn/coordinator.settler.decide", "p, err := ", `
	if MUTANT {
		return &internalpb.SettleResponse{Aborted: true}, nil
	}
	p, err := `},
			},
		},
		{
			Name:    "check-too-early",
			Does:    "validates a transaction's reads at its start timestamp, not at its commit",
			Breaks:  "txn/coordinator: transactions are serializable",
			Killers: []string{history},
			Focus:   "write-skew",
			Edits: []Edit{
				{"txn/coordinator.transaction.commit", "err = t.check(ctx, commit, true)", `
		at := commit
		if MUTANT {
			at = t.start
		}
		err = t.check(ctx, at, true)`},
			},
		},
	}
}
