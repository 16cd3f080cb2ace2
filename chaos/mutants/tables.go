package mutants

// tableMutants break the writes that bypass the log. TestMutants of package raftstore finds them.
func tableMutants() []Mutant {
	return []Mutant{
		{
			Name:    "stage-unsynced-table",
			Does:    "acknowledges a staged table before its bytes are durable",
			Breaks:  "I24: every member has the table of an accepted entry",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore.Importer.finishTable", "errors.Join(f.Sync(), f.Close())", // Close syncs too
					"func() error { if MUTANT && t.prefix[len(t.prefix)-4:] == `.sst` { return nil }; return errors.Join(f.Sync(), f.Close()) }()"},
			},
		},
		{
			Name:    "stage-unsynced-name",
			Does:    "acknowledges a staged table before its name is durable",
			Breaks:  "I24: every member has the table of an accepted entry",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/staged.Dir.Add", "defer d.Track(t)",
					"defer d.Track(t); if MUTANT { return nil }"},
			},
		},
		{
			Name:    "stage-on-some",
			Does:    "proposes a table that a follower has refused",
			Breaks:  "I24: every member has the table of an accepted entry",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore.Store.stageEverywhere", "chunks); err != nil",
					"chunks); err != nil && !(MUTANT && errors.Is(err, errRefused))"},
			},
		},
		{
			Name:    "table-for-new-member",
			Does:    "accepts a table although a replica has joined since it was staged",
			Breaks:  "I24: every member has the table of an accepted entry",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.TableIsObsolete", "> t.EpochConf",
					"> t.EpochConf && !MUTANT"},
			},
		},
		{
			Name:    "go-on-without-table",
			Does:    "applies an entry whose table is missing",
			Breaks:  "I24: an entry's rows are in the engine before its applied index",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore.Store.ingest", "os.ErrNotExist) {",
					"os.ErrNotExist) { if MUTANT { return nil }"},
			},
		},
		{
			Name:    "ingest-only-once",
			Does:    "takes an ingest that has begun before a crash for complete",
			Breaks:  "I24: an entry's rows are in the engine before its applied index",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore/replica.replica.applyTable", "r.ingested != e.GetIndex()",
					"r.ingested != e.GetIndex() && !(MUTANT && IsIngesting(r.stored))"},
			},
		},
		{
			Name:    "sweep-before-sync",
			Does:    "removes a table before the applied index of its entry is durable",
			Breaks:  "I24: a table stays until a durable state has made it obsolete",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore.Store.sweep", "s.syncApplied()",
					"s.cfg.Engine.Commit(&storage.Batch{}, !MUTANT)"},
			},
		},
		{
			Name:    "ingest-yielded-keys",
			Does:    "ingests a whole table although the replica has yielded some of its keys",
			Breaks:  "I20: a replica writes only the keys that it holds",
			Killers: []string{ownTest},
			Edits: []Edit{
				{"raftstore.Store.ingest", "len(in.HeldEnd) > 0",
					"len(in.HeldEnd) > 0 && !MUTANT"},
			},
		},
	}
}
