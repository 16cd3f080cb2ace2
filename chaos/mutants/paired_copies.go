package mutants

// pairedCopyMutants returns the bugs in the backups and clones of paired tenants.
func pairedCopyMutants() []Mutant {
	return []Mutant{
		{
			Name:    "empty-run-counts",
			Does:    "takes a run that has stored nothing for the job's last backup, which the destination then lacks",
			Breaks:  "a standby's backup job works after a switch",
			Killers: []string{lifecycle},
			Needs:   []string{"switch sites"},
			Edits: []Edit{
				{"kv/backup/source.Service.requiredRun", "case h.Empty &&", "case !MUTANT && h.Empty &&"},
				{"kv/backup/source.Service.requiredRun", "case !h.Empty &&", "case MUTANT || !h.Empty &&"},
			},
		},
		{
			Name:    "switch-ends-chain",
			Does:    "continues no backup from before a switch",
			Breaks:  "each moment around a switch can be restored",
			Killers: []string{lifecycle},
			Needs:   []string{"switch sites"},
			Edits: []Edit{
				{"kv/backup/archive.Branch.includes", "return p.IsOn(b.Name)", "return !MUTANT && p.IsOn(b.Name)"},
			},
		},
	}
}
