package mutants

// replicaMutants lists the mutants of the replica core.
func replicaMutants() []Mutant {
	return []Mutant{
		{
			Name:   "skip-log-sync",
			Does:   "acknowledges log writes before they are on the disk",
			Breaks: "I1: an acknowledged entry is on the disk",
			Killers: []string{leader, equality, history, fatal, boot, invariant, timestamps,
				completeness, matching, reads},
			Focus: "set crash-all",
			Edits: []Edit{
				{"raftstore/replica.replica.writeLog", "r.unsynced {", "r.unsynced && !MUTANT {"},
			},
		},
		{
			Name:    "skip-epoch-check",
			Does:    "applies commands that were evaluated under another epoch",
			Breaks:  "I5: a command takes effect only under the epoch of its evaluation",
			Killers: []string{equality, history, leftovers, sizes, invariant},
			Focus:   "set fork split split-behind ping-pong",
			Edits: []Edit{
				{"raftstore/replica.replica.checkEpochAndTerm",
					"if cmd.EpochVersion", "if !MUTANT && cmd.EpochVersion"},
				{"raftstore/replica.Core.Propose",
					"case cmd.EpochVersion", "case !MUTANT && cmd.EpochVersion"},
				{"raftstore/replica.replica.checkOps",
					"d := r.state.Desc", "if MUTANT { return nil }; d := r.state.Desc"},
			},
		},
		{
			Name:    "skip-term-check",
			Does:    "applies commands that were evaluated in another term",
			Breaks:  "I5: a command takes effect only in the term of its evaluation",
			Killers: []string{evalTerm, sizes, history, invariant},
			Focus:   "set ping-pong",
			Edits: []Edit{
				{"raftstore/replica.replica.checkEpochAndTerm",
					"if cmd.EvalTerm", "if !MUTANT && cmd.EvalTerm"},
				{"raftstore/replica.Core.Propose", "case cmd.EvalTerm", "case !MUTANT && cmd.EvalTerm"},
			},
		},
		{
			Name:    "campaign-before-sync",
			Does:    "asks for votes before the new term is on the disk",
			Breaks:  "I17: a replica leads at most once in a term",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.ready", "== raftpb.MsgVote", "== raftpb.MsgVote && !MUTANT"},
			},
		},
		{
			Name:    "drop-delayed-commit",
			Does:    "delays sending a commit index to followers, and then never sends it",
			Breaks:  "followers of a busy range learn the commit index within six ticks",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.sendHeldSince", "r.send(d.message)",
					"if !MUTANT { r.send(d.message) }"},
			},
		},
		{
			Name:    "rest-commits-other-log",
			Does:    "lets a Rest message commit a follower's entry that has the leader's index, but another term",
			Breaks:  "I16: a follower commits only what it has in common with the leader",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.handleRest", "r.log.lastTerm != at.Term", "r.log.lastTerm != at.Term && !MUTANT"},
			},
		},
		{
			Name:    "applied-index-apart",
			Does:    "writes the applied index and the entries' effects in separate batches",
			Breaks:  "I1: the applied index is in the batch of the effects",
			Killers: []string{equality, sizes, history},
			Focus:   "set crash",
			Edits: []Edit{
				{"raftstore/replica.replica.flushApply",
					"if err := setProto(&r.c.eff.Apply.Batch,", `
	b := &r.c.eff.Apply.Batch
	if MUTANT {
		r.c.token++
		r.c.eff.Log = append(r.c.eff.Log, LogStep{Token: r.c.token})
		b = &r.c.eff.Log[len(r.c.eff.Log)-1].Batch
	}
	if err := setProto(b,`},
			},
		},
		{
			Name:    "truncate-past-applied",
			Does:    "truncates the log past the applied index",
			Breaks:  "I2: a truncation never passes the applied index",
			Killers: []string{logPlace, boot, fatal, panics},
			Focus:   "set lag",
			Edits: []Edit{
				{"raftstore/replica.replica.applyTruncate",
					"if to <= ", "if MUTANT { to = r.log.last }; if to <= "},
			},
		},
		{
			Name: "snapshot-in-two-steps",
			Does: "installs a range snapshot's data first and the range's local state in " +
				"a later step",
			Breaks: "I3: a range snapshot is installed in one step",
			// tombstones, because the later step can bring back a replica that was removed meanwhile
			Killers: []string{boot, equality, fatal, leftovers, tombstones},
			Focus:   "set lag crash",
			Edits: []Edit{
				{"raftstore/replica.replica.install", "r.c.eff.Log = append(r.c.eff.Log, step)", `
	r.c.eff.Log = append(r.c.eff.Log, step)
	if MUTANT {
		r.c.token++
		second := LogStep{Token: r.c.token, Batch: in.Local, Sync: true}
		in.Local = storage.Batch{}
		r.c.eff.Log = append(r.c.eff.Log, second)
	}`},
			},
		},
		{
			Name: "answer-before-sync",
			Does: "sends votes and acknowledgements while the log write that they depend " +
				"on is in flight",
			Breaks: "a message leaves after the writes that it depends on are synced",
			Killers: []string{leader, equality, history, fatal, boot, invariant, completeness,
				matching, reads},
			Focus: "set log-stall crash crash-all",
			Edits: []Edit{
				{"raftstore/replica.replica.routeResponses",
					"if out := r.envelope(resp); out != nil {", `
		if out := r.envelope(resp); out != nil && MUTANT {
			r.c.eff.Messages = append(r.c.eff.Messages, out)
		} else if out != nil {`},
			},
		},
		{
			Name:    "split-loses-boundary",
			Does:    "lets the right-hand side of a split begin after the split key",
			Breaks:  "the two sides of a split cover the whole range",
			Killers: []string{rest, leftovers, history, finalRead, invariant, sizes},
			Focus:   "monotonic",
			Edits: []Edit{
				{"raftstore/replica.Core.ProposeSplit", "right.Start = s.Key", `
		right.Start = s.Key
		if MUTANT {
			right.Start = append(bytes.Clone(s.Key), 0)
		}`},
			},
		},
		{
			Name:    "split-overtakes-applies",
			Does:    "writes a split through another queue than the range's earlier applies, so that it can overtake them",
			Breaks:  "I23: keys pass to another replica only after the last write of the former",
			Killers: []string{logPlace, equality, sizes, history, boot, fatal},
			Focus:   "set split split-behind apply-stall",
			Edits: []Edit{
				{"raftstore/replica.Core.Ready", "c.eff.Apply.Token = c.token", `
			c.eff.Apply.Token = c.token
			if MUTANT && slices.ContainsFunc(c.nextApplyAcks, func(a applyAck) bool { return a.split != nil }) {
				c.eff.Log = append(c.eff.Log, LogStep{Token: c.token, Batch: c.eff.Apply.Batch})
				c.eff.Apply = ApplyStep{}
			}`},
			},
		},
		{
			Name:    "merge-overtakes-applies",
			Does:    "applies a merge while another applier still has a batch of the right-hand range",
			Breaks:  "I23: keys pass to another replica only after the last write of the former",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.maybeDestroy", "r.applyInFlight > 0",
					"r.applyInFlight > 0 && !(MUTANT && r.absorber != 0)"},
			},
		},
		{
			Name:    "snapshot-skips-split",
			Does:    "installs a range snapshot instead of applying a split that is in the log",
			Breaks:  "I19: a quorum keeps the data of a split's right-hand side",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.hasUnapplied", "err == nil", "err == nil && !MUTANT"},
			},
		},
		{
			Name:    "change-before-right-side",
			Does:    "changes a descriptor before the right-hand side of its last split has started",
			Breaks:  "I19: a quorum keeps the data of a split's right-hand side",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.Core.isEstablished",
					"> InitialIndex", "> InitialIndex || MUTANT"},
			},
		},
		{
			Name:    "withhold-despite-need",
			Does:    "withholds a split from a store that the right-hand side needs for its quorum",
			Breaks:  "I12: a leader withholds nothing that another range needs for its quorum",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.askForLog", "store != 0", "store != 0 && !MUTANT"},
			},
		},
		{
			Name:    "write-yielded-keys",
			Does:    "applies old writes to keys that the replica has yielded to a new range",
			Breaks:  "I20: a replica changes only the keys that it holds",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.opsBefore", "keys.Compare(op.Key, limit) >= 0",
					"keys.Compare(op.Key, limit) >= 0 && !MUTANT"},
			},
		},
		{
			Name:    "yield-stored-split",
			Does:    "deletes the keys of a new range, although the split is in the log",
			Breaks:  "I19: a quorum keeps the data of a split's right-hand side",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.makeWay", "origin.LeftRangeId == uint64(r.id)",
					"!MUTANT && origin.LeftRangeId == uint64(r.id)"},
			},
		},
		{
			Name:    "never-shorten-snapshot",
			Does:    "offers only range snapshots that overlap a newer range of the receiver",
			Breaks:  "I20: an overlap with the other side of a split stops no range",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.askForShorterSnapshot", "found && ", "found && !MUTANT && "},
			},
		},
		{
			Name:    "ignore-newer-membership",
			Does:    "ignores that another replica has applied a newer membership",
			Breaks:  "I18: a disagreement about the membership does not block an election for ever",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.learnMembership",
					"r.initialised()", "!MUTANT && r.initialised()"},
			},
		},
		{
			Name:   "forget-tombstone",
			Does:   "lets a removed replica come back",
			Breaks: "I8: a replica id is used once",
			Killers: []string{rest, leftovers, boot, leader, fatal, panics, spans, invariant,
				completeness, tombstones},
			Focus: "resend move replay",
			Edits: []Edit{
				{"raftstore/replica.Core.create",
					"< t.NextReplicaId", "< t.NextReplicaId && !MUTANT"},
			},
		},
		{
			Name: "two-changes",
			Does: "allows several changes of membership at the same time, each based on " +
				"the state before the others",
			Breaks:  "a change of membership starts from the result of the one before it",
			Killers: []string{rest, voters, leader, invariant, panics, fatal},
			Focus:   "resend move",
			Edits: []Edit{
				{"raftstore/replica.replica.raftConfig", "StepDownOnRemoval:",
					"DisableConfChangeValidation: MUTANT, StepDownOnRemoval:"},
				{"raftstore/replica.replica.applyChange", "ch.ExpectConf != d.Epoch.Conf",
					"ch.ExpectConf != d.Epoch.Conf && !MUTANT"},
				{"raftstore/replica.replica.mayChange", "epoch.Conf != d.Epoch.Conf",
					"epoch.Conf != d.Epoch.Conf && !MUTANT"},
				{"raftstore/replica.replica.mayChange", "case r.changeID != 0 || r.preparing:",
					"case (r.changeID != 0 || r.preparing) && !MUTANT:"},
			},
		},
		{
			Name:    "leak-reservation",
			Does:    "keeps the reservation of a range snapshot that was interrupted",
			Breaks:  "a range snapshot that was interrupted is offered again",
			Killers: []string{rest},
			Focus:   "set lag loss cut",
			Edits: []Edit{
				{"raftstore/replica.Core.SnapshotAborted", "if r := c.replicas[id];",
					"if MUTANT { return }; if r := c.replicas[id];"},
			},
		},
		{
			Name:    "one-replica-differs",
			Does:    "skips some writes on one store",
			Breaks:  "replicas are identical at the same applied index",
			Killers: []string{equality},
			Focus:   "set",
			Edits: []Edit{
				{"raftstore/replica.replica.applyWrite", "r.c.eff.Apply.Batch.Append(&batch)", `
	if !MUTANT || r.c.cfg.Store != 2 || e.GetIndex()%50 != 0 {
		r.c.eff.Apply.Batch.Append(&batch)
	}`},
			},
		},
		{
			Name: "count-withheld",
			Does: "withholds entries from a replica that is low on disk space, but " +
				"counts them as acknowledged",
			Breaks: "I12: only a replica's own acknowledgements count for a quorum",
			Killers: []string{completeness, matching, leader, equality, history, fatal, boot,
				invariant, reads},
			Focus: "set low-disk",
			Edits: []Edit{
				{"raftstore/replica.replica.withholdMessage", `fault.Reached("entries-withheld")`, `
		fault.Reached("entries-withheld")
		if MUTANT {
			r.deliver([]*raftpb.Message{{Type: raftpb.MsgAppResp.Enum(), From: m.To, To: m.From,
				Term: m.Term, Index: entries[len(entries)-1].Index}})
		}`},
			},
		},
	}
}

// engineMutants lists the mutants of the in-memory engine, which holds the simulated disks.
func engineMutants() []Mutant {
	return []Mutant{
		{
			Name:    "direct-write-without-sync",
			Does:    "acknowledges a direct write of the log before it is durable",
			Breaks:  "directlog I1: a sync returns when all earlier writes are durable",
			Killers: []string{ownTest}, // in chaos/suite/logdisk
			Edits: []Edit{
				{"raftstore/engine/directlog.Disk.Open", "unix.O_DSYNC", "map[bool]int{false: unix.O_DSYNC}[MUTANT]"},
			},
		},
		{
			Name:    "cached-write-without-sync",
			Does:    "acknowledges a write of the log that is only in the page cache",
			Breaks:  "directlog I1: a sync returns when all earlier writes are durable",
			Killers: []string{ownTest}, // in chaos/suite/logdisk
			Edits: []Edit{
				{"raftstore/engine/directlog.Writer.Sync", "err = w.file.SyncData()", "if !MUTANT { err = w.file.SyncData() }"},
			},
		},
		{
			Name:   "skip-checksum",
			Does:   "accepts corrupted bytes from the simulated disk",
			Breaks: "engine: damaged bytes are reported as ErrCorrupt",
			Killers: []string{equality, boot, sizes, rot, invariant, history, fatal, finalRead,
				matching, panics, rest}, // rest: a store with a damaged identity cannot rejoin
			Focus: "monotonic rot",
			Edits: []Edit{
				{"raftstore/engine.frame.intact", "return binary.", "return MUTANT || binary."},
			},
		},
		{
			Name: "swallow-sync-error",
			Does: "continues after a failed write or sync as if it had succeeded, " +
				"although the disk has dropped the bytes",
			Breaks: "engine I5: after the first failed write the engine writes nothing more",
			Killers: []string{leader, equality, history, fatal, boot, invariant, timestamps,
				completeness, matching, rest, reads, sizes}, // sizes, because an applied batch is lost
			Focus: "set disk-error crash-all",
			Edits: []Edit{
				{"raftstore/engine.MemDisk.writeLocked",
					"if err != nil {", "if err != nil && !MUTANT {"},
				{"raftstore/engine.memEngine.failLocked", "e.failed = ", `
	if l := &e.disk.stored; MUTANT && e.disk.live != nil {
		l.log, l.bytes = l.log[:l.synced], l.syncedBytes
		return nil
	}
	e.failed = `},
			},
		},
	}
}
