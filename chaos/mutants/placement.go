package mutants

// placementMutants lists the mutants of the placement driver and the timestamp oracle.
func placementMutants() []Mutant {
	return []Mutant{
		{
			Name:    "drop-healthy-replica",
			Does:    "removes a healthy replica from a range that needs another one",
			Breaks:  "placement/schedule I3: a voter is removed only once its replacement exists",
			Killers: []string{voters, rest},
			Focus:   "monotonic wipe",
			Edits: []Edit{
				{"placement/schedule.Planner.grow", "v := p.view", `
	if MUTANT && len(groups.voters) > 1 {
		last := groups.voters[len(groups.voters)-1].GetReplicaId()
		drop := step{action: enterJoint, remove: []uint64{last}}
		return newOperator(r, RemoveReplica, "a mutant", drop, step{action: leaveJoint}), ""
	}
	v := p.view`},
			},
		},
		{
			Name:    "never-respread",
			Does:    "leaves two replicas in one zone when another zone is added or returns",
			Breaks:  "placement/schedule I10: voters come to share as few failure domains as the stores allow",
			Killers: []string{rest},
			Focus:   "register add-zone lose-zone",
			Edits:   []Edit{{"placement/schedule.Planner.respread", "if shared == 0 ||", "if shared == 0 || MUTANT ||"}},
		},
		{
			Name:    "forget-bound",
			Does:    "starts an oracle without the timestamp bound that its predecessor saved",
			Breaks:  "placement/tso I2: an oracle starts above the saved bound",
			Killers: []string{timestamps, history, rest, invariant, time},
			Focus:   "resend clock-wrong crash-all",
			Edits: []Edit{
				{"placement/tso.Oracle.loadAndSaveFirst",
					"s, members, err := ", "if MUTANT { bound.Ms = 0 }; s, members, err := "},
			},
		},
		{
			Name:    "follow-clock",
			Does:    "lets timestamps go back when the clock does",
			Breaks:  "placement/tso I1: timestamps never go back",
			Killers: []string{timestamps, history, invariant},
			Focus:   "fork clock-jump transfer",
			Edits: []Edit{
				{"placement/tso.Core.next",
					"if nowMs > physical", "if (nowMs > physical || MUTANT)"},
			},
		},
		{
			Name:    "trust-latest-clock",
			Does:    "takes the time from the clock that is furthest ahead",
			Breaks:  "placement/tso I7: no minority of the clocks moves the time",
			Killers: []string{time},
			Focus:   "resend clock-wrong crash-all",
			Edits: []Edit{
				{"placement/tso.readings.estimate", "middle := (n - 1) / 2", `
	middle := (n - 1) / 2
	if MUTANT {
		return estimate{low: clocks[n-1], high: clocks[n-1], median: clocks[n-1]}, true
	}`},
			},
		},
	}
}
