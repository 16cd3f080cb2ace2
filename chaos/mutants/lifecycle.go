package mutants

// Lifecycle lists the mutants that the sequences of chaos/suite/lifecycle must find. Each needs several features to
// meet.
func Lifecycle() []Mutant {
	return append(append(disasterMutants(), pairedCopyMutants()...), []Mutant{
		{
			Name:    "promotion-keeps-epochs",
			Does:    "keeps the epochs of streams in a promotion",
			Breaks:  "a device without a token learns that its messages are lost",
			Killers: []string{lifecycle},
			Needs:   []string{"promote standby"},
			Edits: []Edit{
				{"kv/tenant.Registry.branchIfPromoted", "if promoted &&", "if promoted && !MUTANT &&"},
			},
		},
		{
			Name:    "retry-crosses-branch",
			Does:    "lets a call from before a promotion or a replacement change the record that has its number now",
			Breaks:  "a number never names two messages unnoticed",
			Killers: []string{lifecycle},
			Needs:   []string{"replace"},
			Edits: []Edit{
				{"kv/gateway.Gateway.outdated", "if !g.doubts(ctx, id) {", "if !g.doubts(ctx, id) || MUTANT {"},
			},
		},
		{
			Name:     "retry-after-deletion",
			Does:     "appends a retried record again if its stream was deleted meanwhile",
			Breaks:   "a retry gets its recorded answer, whatever has happened to the stream",
			Killers:  []string{lifecycle},
			Needs:    []string{"append", "delete stream", "retry"},
			HiddenBy: []string{"collect garbage", "outage", "fill quota"},
			Edits: []Edit{
				{"txn/mvcc.appender.appendedToDeleted", "if !ok {", "if !ok || MUTANT {"},
			},
		},
		{
			Name:     "revive-deleted-stream",
			Does:     "leaves no trace when a deleted stream is made again, so that a copy of the time between has an empty stream",
			Breaks:   "a copy has the streams of its moment, and no others",
			Killers:  []string{lifecycle},
			Needs:    []string{"delete stream", "append", "digest"},
			HiddenBy: []string{"collect garbage", "outage", "fill quota"},
			Edits: []Edit{
				{"txn/mvcc.appender.publish", "a.h.deleted && a.Lifecycle", "a.h.deleted && a.Lifecycle && !MUTANT"},
			},
		},
		{
			Name:    "range-forgets-retention",
			Does:    "does not record in a range that one of its streams has got a retention",
			Breaks:  "expired records are truncated within an hour",
			Killers: []string{lifecycle},
			Needs:   []string{"sweep"},
			Edits: []Edit{
				{"raftstore/replica.replica.noteRetention", "if w.Retains {", "if w.Retains && !MUTANT {"},
			},
		},
		{
			Name:    "agenda-misses-changes",
			Does:    "keeps the time at which a stream is due although its retention was shortened",
			Breaks:  "expired records are truncated within an hour",
			Killers: []string{lifecycle},
			Needs:   []string{"sweep"},
			Edits: []Edit{
				{"kv/node/retention.visit.enforce", "a.applied == v.state.AppliedIndex", "(MUTANT || a.applied == v.state.AppliedIndex)"},
			},
		},
		{
			Name:    "reseal-purge-mark",
			Does:    "takes the mark of a purged stream for an envelope",
			Breaks:  "no state of a stream holds up the rotation of its tenant's keys",
			Killers: []string{lifecycle},
			Needs:   []string{"truncate", "collect garbage", "rotate tenant keys"},
			Edits: []Edit{
				{"txn/mvcc.envelopeOf", "if f.hasID &&", "if (f.hasID || MUTANT) &&"},
			},
		},
		{
			Name:    "ignore-successors",
			Does:    "looks for later redactions only in the restored tenant's own backups",
			Breaks:  "a restore has the redactions of the tenants that have replaced its source",
			Killers: []string{lifecycle},
			Needs:   []string{"back up", "restore", "redact", "back up", "check backups"},
			Edits: []Edit{
				{"kv/backup/restore.openFuture", "t, err := catalog.Load(", "if MUTANT { break }; t, err := catalog.Load("},
			},
		},
		{
			Name:    "settings-after-moment",
			Does:    "restores the retention and the suspension that a tenant had at the next backup",
			Breaks:  "a restore takes no setting from after its moment",
			Killers: []string{lifecycle},
			Needs:   []string{"back up", "suspend", "back up", "check backups"},
			Edits: []Edit{
				{"kv/backup/restore.describeAt", "; i >= 0 {", "; i >= 0 && !MUTANT {"},
			},
		},
		{
			Name:    "full-backup-unheld",
			Does:    "moves a job's hold past its unfinished full backups",
			Breaks:  "a full backup continues after an interruption",
			Killers: []string{lifecycle},
			Needs:   []string{"long full backup"},
			Edits: []Edit{
				{"kv/tenant/hold.ofUnfinished", "holds = append(", "if MUTANT { break }; holds = append("},
			},
		},
		{
			Name:    "erasure-revives-records",
			Does:    "restores the erased records of a deleted conversation whose head the full backup lacks",
			Breaks:  "each moment restores as it was, however late a full backup has read its rows",
			Killers: []string{lifecycle},
			Needs:   []string{"long full backup"},
			Edits: []Edit{
				{"kv/backup/restore.state.goneBeforeFull", "return ", "return !MUTANT && "},
			},
		},
		{
			Name:    "drop-waiting-runs",
			Does:    "knows nothing of the runs that wait for a full backup",
			Breaks:  "an erasure or a replacement counts as soon as any stored run has it",
			Killers: []string{lifecycle},
			Needs:   []string{"awaited full backup"},
			Edits: []Edit{
				{"kv/backup/archive.Catalog.resolve", "c.noteWaiting(p)", "if !MUTANT { c.noteWaiting(p) }"},
			},
		},
		{
			Name:    "skip-waiting-erasures",
			Does:    "asks for consent, but then does not read the runs that wait for a full backup",
			Breaks:  "kv/backup/restore I2: a restore applies each erasure that a stored run has",
			Killers: []string{lifecycle},
			Needs:   []string{"awaited full backup"},
			Edits: []Edit{
				{"kv/backup/restore.future.toSearch", "if !onlyLast {", "if !onlyLast && !MUTANT {"},
			},
		},
		{
			Name:    "root-key-ignores-backups",
			Does:    "calls a root key unused although the newest backup needs it",
			Breaks:  "the newest backup opens without the unused root keys",
			Killers: []string{lifecycle},
			Needs:   []string{"back up", "rotate root key"},
			Edits: []Edit{
				{"kv/gateway/admin.Admin.markNeededByBackups", "len(jobs) > 0", "len(jobs) > 0 && !MUTANT"},
			},
		},
		{
			Name:    "forget-serving-tenant",
			Does:    "forgets the only tenant that has ever had a name in a destination",
			Breaks:  "backup forget never hits a tenant that has taken another name and serves",
			Killers: []string{lifecycle},
			Needs:   []string{"back up", "restore"},
			Edits: []Edit{
				{"kv/backup/archive.Catalog.ToForget", "found := slices.DeleteFunc(",
					"if MUTANT && len(candidates) == 1 { return candidates[0], nil }; found := slices.DeleteFunc("},
			},
		},
		{
			Name:     "replace-lifts-suspension",
			Does:     "activates the successor of a tenant that an operator has suspended",
			Breaks:   "a suspension belongs to the customer",
			Killers:  []string{lifecycle},
			Needs:    []string{"suspend", "replace"},
			HiddenBy: []string{"resume", "lose cluster"},
			Edits: []Edit{
				{"kv/tenant.Registry.Swap", "if p.Old.SuspendedForSwap", "if MUTANT || p.Old.SuspendedForSwap"},
			},
		},
		{
			Name:    "write-through-fence",
			Does:    "lets a suspended tenant write until its node notices the suspension",
			Breaks:  "txn I14: no write takes effect after a suspension has returned",
			Killers: []string{lifecycle},
			Needs:   []string{"suspend"},
			Edits: []Edit{
				{"txn.command.fenceApplies", "return (", "return !MUTANT && ("},
			},
		},
		{
			Name:     "ignore-consumer-holds",
			Does:     "collects the changes that a consumer has not yet read",
			Breaks:   "a consumer keeps its place for as long as its hold says",
			Killers:  []string{lifecycle},
			Needs:    []string{"consume", "collect garbage", "consume"},
			HiddenBy: []string{"release consumer", "fill quota", "lose cluster"},
			Edits: []Edit{
				{"txn/mvcc.TenantSafePoint", "if Holding(", "if !MUTANT && Holding("},
			},
		},
		{
			Name:     "charge-backup-holds",
			Does:     "counts the versions that only a backup's hold keeps against the tenant's quota",
			Breaks:   "a full tenant that deletes its data writes again after its history",
			Killers:  []string{lifecycle},
			Needs:    []string{"back up", "fill quota"},
			HiddenBy: []string{"release hold"},
			Edits: []Edit{
				{"kv/tenant/quota/census.count.report", "; held != nil {",
					"; MUTANT { report.Tenants[uint32(t)] = uint64(max(r.sizes[t], 0)) } else if held != nil {"},
			},
		},
		{
			Name:    "ready-despite-the-clock",
			Does:    "calls a standby promotable whose time lies far behind the primary's",
			Breaks:  "kv/standby/pair I8: a promotion works whenever the status has said so",
			Killers: []string{lifecycle},
			Needs:   []string{"promote after mishaps"},
			Edits:   []Edit{{"kv/standby/pair.runner.judge", "behind > behindMax", "behind > behindMax && !MUTANT"}},
		},
		{
			Name:    "learn-only-by-asking",
			Does:    "does not tell a former primary of the promotion if that cannot call",
			Breaks:  "kv/standby/pair: one direction of the link is enough to supersede a primary",
			Killers: []string{lifecycle},
			Needs:   []string{"promote after mishaps"},
			Edits:   []Edit{{"kv/standby/pair.runner.tell", "seen.answer.Asks == 0", "seen.answer.Asks == 0 || MUTANT"}},
		},
		{
			Name:    "deliver-after-removal",
			Does:    "tells an online user of a removal, and goes on delivering the conversation's messages",
			Breaks:  "kv/gateway/online I1: at each change, a stream's members are those of that time",
			Killers: []string{lifecycle},
			Needs:   []string{"set members", "watch inboxes"},
			Edits: []Edit{
				{"kv/gateway/online.feed.applyMember", "f.part(m)", "if !MUTANT { f.part(m) }"},
			},
		},
		{
			Name:    "lose-first-message",
			Does:    "does not deliver the first message after a join to a user who is online",
			Breaks:  "kv/gateway/online I2: a follower gets exactly the user's changes",
			Killers: []string{lifecycle},
			Needs:   []string{"watch inboxes"},
			Edits: []Edit{
				{"kv/gateway/online.feed.apply", "c.Record.Seq >= m.firstSeq", "(c.Record.Seq > m.firstSeq || c.Record.Seq == m.firstSeq && !MUTANT)"},
			},
		},
	}...)
}
