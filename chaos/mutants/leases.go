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
				{"raftstore/support.View.Holds", "now < v.validUntil[store]",
					"(now < v.validUntil[store] || MUTANT)"},
			},
		},
		{
			Name:    "lease-without-quorum",
			Does:    "keeps the lease of a leader that gets no answers from a quorum",
			Breaks:  "I15: a lease rests on the promises of a quorum",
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
			Breaks:  "I15: a split ends the lease until it is in the engine",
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
			Does:    "counts a promise for an epoch of support that has ended",
			Breaks:  "I15: a promise belongs to one epoch",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.View.Holds", "Received == epoch",
					"Received != 0 && (MUTANT || v.Pairs[store].Received == epoch)"},
			},
		},
		{
			Name:    "lease-without-margin",
			Does:    "relies on a whole promise, as if all clocks ran at the same rate",
			Breaks:  "raftstore/support I1: a promise outlasts the lease, by any clock",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Config.leaseNs", "return min(",
					"if MUTANT { return c.Promise }; return min("},
			},
		},
		{
			Name:    "lease-from-answer",
			Does:    "counts a lease from a late answer instead of its heartbeat",
			Breaks:  "raftstore/support I1: a promise begins before its answer",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.receiveAnswer", "if p.answered {",
					"if MUTANT { p.validUntil = t.now + a.Answer.LeaseNs }; if p.answered {"},
			},
		},
		{
			Name:    "answer-after-giving-up",
			Does:    "accepts a late answer after it has given up the support",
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
			Breaks:  "raftstore/support I1: an epoch lasts as long as a lease on it",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.receiveHeartbeat", "h.Boot != p.boot",
					"h.Boot != p.boot && !MUTANT"},
			},
		},
		{
			Name:    "vote-soon-after-start",
			Does:    "lets a store vote while leases rest on its earlier process",
			Breaks:  "raftstore/support I5: a promise outlives its process",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/support.Table.View", "t.uptime < leaseUpperBoundNs",
					"t.uptime < leaseUpperBoundNs && (!MUTANT || t.uptime < leaseUpperBoundNs/2)"},
			},
		},
		{
			Name:    "campaign-during-promise",
			Does:    "lets a follower campaign and vote although it has a promise",
			Breaks:  "I15: a voter abstains while a lease may rest on it",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.boundByPromise", "r.promise.epoch != 0",
					"r.promise.epoch != 0 && !MUTANT"},
			},
		},
		{
			Name:    "promise-before-split",
			Does:    "lets a replica make a promise that a split will drop",
			Breaks:  "I15: a promise lasts as long as its epoch",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.acceptLeader", "r.initialised()",
					"r.initialised() || MUTANT"},
			},
		},
		{
			Name:    "follow-without-support",
			Does:    "follows a leader from whose store it has withdrawn its support",
			Breaks:  "ADR 0031: a leader without answers is replaced at once",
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
			Does:    "keeps a leader in office although no quorum answers it",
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
			Does:    "answers reads by a quorum round that had begun before them",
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
