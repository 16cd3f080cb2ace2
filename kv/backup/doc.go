// Package backup copies the tenants of a running cluster to an archive. It is a client of the cluster, and never sees a
// key or a value in clear. It does not restore; package restore does.
//
// The life of a run (Job.Run):
//
//  1. BeginBackup sets the job's hold, and returns the run's timestamp T. KeepHold renews the hold meanwhile. The run
//     ends at once if the archive lacks the job's last run.
//  2. Archive.Tips finds the timestamp F at which each tenant's newest intact chain ends.
//  3. For each tenant, ReadBackup returns the versions in (F, T] as sealed frames, or the state at T if there is no
//     usable F. An archive.Writer packs the frames into objects, and stores the tenant's wrapped keys.
//  4. Writer.Commit stores the manifest.
//  5. FinishBackup moves the hold to T.
//  6. Archive.UpdateIndex adds the run to the index, which keeps step 2 cheap.
//
// Step 3 only announces a large full part, which is then detached: Job.Serve reads it beside the later runs (finishFull). Each
// run finds the unfinished parts in the archive, and has the cluster hold their versions. The cluster divides a tenant with
// several ranges into spans, which their leaders read and seal at the same time (copyFull).
//
// Invariants:
//
//	I1. A run exists only once its manifest is stored, and all its objects and keys were stored before.
//	I2. The hold moves only after the manifest is stored. After a crash, the next run continues from the archive's state.
//	I3. A round fails if versions are missing. So a lost hold costs a full run, and never leaves a gap in a chain.
//	I4. A tenant fails alone, and keeps its F. A failure of the destination ends the run.
//	I5. A recovered or copied cluster does not supersede the backups of its source without Config.TakeOver, nor the reverse.
//	I6. A paired cluster continues the chains of its peer, but never from a part with writes that a promotion has lost.
//	I7. A tenant has one full backup in progress at most. If that cannot be finished, its next run begins another.
//	I8. The lease on a detached part only saves work. Two processes that write the same part do not damage it.
//	I9. A section is read only after the previous one has ended in all spans. An erasure may overtake the reading, and a restore
//	    learns of it from the members, so these must be read after all records.
//
// Job.Run owns its goroutines: one renews the hold, and Config.Parallel others read tenants. Job.Serve has as many
// again for the detached parts, and one for each span that is being read.
//
// To test: go test ./kv/backup/... and go test ./chaos/suite/backups/virtual -run BackupJob; with MinIO, make test-integration.
package backup
