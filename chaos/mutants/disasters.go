package mutants

// disasterMutants are the mutants of Lifecycle that need two clusters.
func disasterMutants() []Mutant {
	return []Mutant{
		{
			Name:     "restore-time-of-drill",
			Does:     "takes the time of an earlier restore of the same name, although the backup has a newer one",
			Breaks:   "no restore succeeds silently with older data",
			Killers:  []string{lifecycle},
			Needs:    []string{"rehearse loss", "lose cluster"},
			HiddenBy: []string{"rotate root key"},
			Edits: []Edit{
				{"kv/backup/restore.open", "o.Resume {", "(o.Resume || MUTANT) {"},
			},
		},
		{
			Name:       "run-inherited-job",
			Does:       "lets a recovered cluster continue the backups of the old one without the operator",
			Breaks:     "after a recovery, the newest backup stays the one from before the damage",
			Killers:    []string{lifecycle},
			ThreeNodes: true,
			Needs:      []string{"back up", "lose majority"},
			Edits: []Edit{
				{"kv/backup.run.checkInherited", "r.cfg.TakeOver", "r.cfg.TakeOver || MUTANT"},
			},
		},
		{
			Name:       "serve-beside-successor",
			Does:       "only refuses the nodes of the recovered cluster, and goes on serving",
			Breaks:     "a node that meets the successor of its cluster stops serving",
			Killers:    []string{lifecycle},
			ThreeNodes: true,
			Needs:      []string{"lose majority"},
			Edits: []Edit{
				{"kv/node/succession.Guard.stop", "if g.superseded() {", "if MUTANT || g.superseded() {"},
			},
		},
		{
			Name:       "rehearsal-supersedes",
			Does:       "records a rehearsal as a recovery",
			Breaks:     "kv/node/succession I1: a copy stops nobody",
			Killers:    []string{lifecycle},
			ThreeNodes: true,
			Needs:      []string{"rehearse recovery"},
			Edits: []Edit{
				{"kv/operate/recovery.site.found", "if s.cfg.Rehearsal {", "if s.cfg.Rehearsal && !MUTANT {"},
			},
		},
		{
			Name:       "keep-stale-index",
			Does:       "leaves the index of conversations as the survivor had it",
			Breaks:     "kv/operate/recovery I5: each member of a stream has it in the inbox",
			Killers:    []string{lifecycle},
			ThreeNodes: true,
			Needs:      []string{"lose majority"},
			Edits: []Edit{
				{"kv/operate/recovery.mender.mendIndex", "if t == keys.InternalTenant", "if MUTANT || t == keys.InternalTenant"},
			},
		},
	}
}
