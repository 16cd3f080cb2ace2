package mutants

// leaseMutants lists the mutants of leases and of the promises between stores (raftstore/support).
func leaseMutants() []Mutant {
	return []Mutant{
		{
			Name:    "lease-too-long",
			Does:    "uses a lease after its end, as a paused process might",
			Breaks:  "I15: while a leader has a lease, no other replica leads its keys",
			Killers: []string{leases, timestamps, history, finalRead},
			Focus:   "monotonic pause strand",
			Edits: []Edit{
				{"raftstore/support.View.Holds", "now < v.receivedUntil[store]",
					"(now < v.receivedUntil[store] || MUTANT)"},
			},
		},
		{
			Name:    "lease-without-quorum",
			Does:    "keeps the lease of a leader that gets no answers from a quorum",
			Breaks:  "I15: a lease requires the promises of a quorum",
			Killers: []string{leases, timestamps, history, finalRead},
			Focus:   "monotonic strand",
			Edits: []Edit{
				{"raftstore/replica.Status.Leased", "return p.ReplicaId",
					"return MUTANT || p.ReplicaId"},
			},
		},
		{
			Name:    "lease-after-transfer",
			Does:    "keeps the lease of a leader that transfers its leadership",
			Breaks:  "I15: a transfer ends the lease for the whole term",
			Killers: []string{leases, timestamps, history, finalRead},
			Focus:   "monotonic transfer ping-pong",
			Edits: []Edit{
				{"raftstore/replica.replica.mayLease", "r.transferTerm != term",
					"(r.transferTerm != term || MUTANT)"},
			},
		},
		{
			Name:    "lease-during-split",
			Does:    "keeps the lease while the range is being split",
			Breaks:  "I15: a leader has no lease until its split is written to the engine",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.mayLease",
					"r.changeID == 0 && r.stored.Desc == r.state.Desc",
					"(MUTANT || r.changeID == 0 && r.stored.Desc == r.state.Desc)"},
			},
		},
		{
			Name:    "lease-before-apply",
			Does:    "gives a lease to a leader that has applied no entry of its term",
			Breaks:  "I15: a read sees the writes of earlier leaders",
			Killers: []string{reads, history},
			Focus:   "set apply-stall transfer ping-pong",
			Edits: []Edit{
				{"raftstore/replica.replica.mayLease", "r.stored.AppliedTerm == term",
					"(r.stored.AppliedTerm == term || MUTANT)"},
			},
		},
		{
			Name:    "lease-of-other-epoch",
			Does:    "relies on a promise whose epoch of support has ended",
			Breaks:  "I15: a promise belongs to one epoch",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.View.Holds", "Received == epoch",
					"Received != 0 && (MUTANT || v.Pairs[store].Received == epoch)"},
			},
		},
		{
			Name:    "lease-without-margin",
			Does:    "makes a lease as long as its promise, with no margin for clock drift",
			Breaks:  "raftstore/support I1: a promise outlasts the lease despite clock drift",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Config.leaseNs", "return min(",
					"if MUTANT { return c.Promise }; return min("},
			},
		},
		{
			Name:    "lease-from-answer",
			Does:    "starts a lease when the answer arrives, not when the heartbeat was sent",
			Breaks:  "raftstore/support I1: a promise begins before its answer",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.receiveAnswer", "if p.getsAnswers {",
					"if MUTANT { p.receivedUntil = t.now + a.Answer.LeaseNs }; if p.getsAnswers {"},
			},
		},
		{
			Name:    "answer-after-giving-up",
			Does:    "accepts a store's late answer to a heartbeat after giving up its support",
			Breaks:  "raftstore/support I3: answers to earlier heartbeats are ignored",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.Advance", "p.ignoreUpTo = p.lastSent",
					"if !MUTANT { p.ignoreUpTo = p.lastSent }"},
			},
		},
		{
			Name:    "answer-of-old-boot",
			Does:    "accepts an answer to a heartbeat of an earlier process",
			Breaks:  "raftstore/support I4: an answer belongs to one process",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.receiveAnswer", "a.Boot != t.cfg.Boot",
					"a.Boot != t.cfg.Boot && !MUTANT"},
			},
		},
		{
			Name:    "late-heartbeat",
			Does:    "handles a heartbeat that arrives after a newer one",
			Breaks:  "raftstore/support I4: a late heartbeat has no effect",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.receiveHeartbeat", "h.SentAt <= p.newestSentAt",
					"h.SentAt <= p.newestSentAt && !MUTANT"},
			},
		},
		{
			Name:    "heartbeat-of-old-boot",
			Does:    "lets a heartbeat of an earlier process end a promise",
			Breaks:  "raftstore/support I1: an epoch of support outlasts the leases that rely on it",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.receiveHeartbeat", "h.Boot != p.boot",
					"h.Boot != p.boot && !MUTANT"},
			},
		},
		{
			Name:    "vote-soon-after-start",
			Does:    "lets a restarted store vote while leases rely on its earlier promises",
			Breaks:  "raftstore/support I5: a promise outlives its process",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.View", "t.uptime < leaseUpperBoundNs",
					"t.uptime < leaseUpperBoundNs && (!MUTANT || t.uptime < leaseUpperBoundNs/2)"},
			},
		},
		{
			Name:    "campaign-during-promise",
			Does:    "lets a follower campaign and vote although it has promised not to",
			Breaks:  "I15: a replica does not vote while a lease may rely on its promise",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.boundByPromise", "r.promise.epoch != 0",
					"r.promise.epoch != 0 && !MUTANT"},
			},
		},
		{
			Name:    "promise-before-split",
			Does:    "lets an uninitialised replica make a promise, which a split then discards",
			Breaks:  "I15: a promise lasts as long as its epoch",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.acceptLeader", "r.initialised()",
					"r.initialised() || MUTANT"},
			},
		},
		{
			Name:    "follow-without-support",
			Does:    "follows a leader after withdrawing support from the leader's store",
			Breaks:  "ADR 0007: a leader that has lost its support is replaced at once",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.acceptLeader", "if r.promise.withdrawn",
					"if !MUTANT && r.promise.withdrawn"},
			},
		},
		{
			Name:    "never-release",
			Does:    "keeps a promise to a leader that has stepped down",
			Breaks:  "I16: a range without a leader elects one",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.handleRelease", "if r.promise.term",
					"if !MUTANT && r.promise.term"},
			},
		},
		{
			Name:    "lead-without-quorum",
			Does:    "lets a leader keep leading although no quorum answers it",
			Breaks:  "raft: a leader steps down when it has lost its quorum",
			Killers: []string{stepDown},
			Focus:   "monotonic isolate strand",
			Edits: []Edit{
				{"raftstore/replica.replica.raftConfig", "CheckQuorum:               true",
					"CheckQuorum: !MUTANT"},
			},
		},
		{
			Name:    "read-joins-round",
			Does:    "confirms a read by a quorum round that began before the read",
			Breaks:  "replica.Core.Read: a read never uses a round that began before the read",
			Killers: []string{reads},
			Focus:   "set apply-stall probe-reads",
			Edits: []Edit{
				{"raftstore/replica.replica.issueReads", "ctx := r.c.readContext()", `
	if MUTANT {
		for ctx, round := range r.readWait { // there is one at most
			r.readWait[ctx], r.readQueue = append(round, r.readQueue...), nil
			return
		}
	}
	ctx := r.c.readContext()`},
			},
		},
	}
}
