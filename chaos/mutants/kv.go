package mutants

// kvMutants lists the mutants of nodes and clients.
func kvMutants() []Mutant {
	return []Mutant{
		{
			Name:    "unconfirmed-timestamps",
			Does:    "hands out timestamps before a quorum has confirmed the leadership",
			Breaks:  "kv/node/member I2: a timestamp is confirmed by a quorum",
			Killers: []string{timestamps, history, invariant},
			Focus:   "fork strand",
			Edits: []Edit{
				{"placement/tso.Oracle.Timestamps", "if err := o.cfg.Confirm(", `
	if MUTANT {
		return first, nil
	}
	if err := o.cfg.Confirm(`},
			},
		},
		{
			Name:    "seal-nothing",
			Does:    "stores values unencrypted",
			Breaks:  "encryption: no value is stored in clear",
			Killers: []string{clearText},
			Focus:   "streams",
			Edits: []Edit{
				{"txn/mvcc.eval.seal",
					"b, err := ", "if MUTANT { return append(b, plain...), nil }; b, err := "},
				{"txn/mvcc.eval.open", "if err != nil {",
					"if MUTANT { plain, err = envelope, nil }; if err != nil {"},
			},
		},
		{
			Name:    "unknown-is-failure",
			Does:    "reports a write with an unknown outcome as failed",
			Breaks:  "kv/client I2: a write that failed had no effect",
			Killers: []string{history},
			Focus:   "set client-cut crash-all",
			Edits: []Edit{
				{"kv/client.Client.finalError", "if !state.maybeDone",
					"if MUTANT || !state.maybeDone"},
			},
		},
	}
}
