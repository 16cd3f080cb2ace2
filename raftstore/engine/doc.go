// Package engine stores the ordered keys and values of one store on one disk.
//
// The interface Engine has two implementations that pass one conformance suite (package enginetest). The first is
// Pebble on a directory. The second, for the simulator, is an in-memory B-tree backed by a MemDisk, a simulated disk
// that can lose or tear writes, fill up, fail and corrupt data. This is the only package that imports Pebble; FS,
// faultfs.InjectFS and NewCrashableMemFS export the parts that other packages need.
//
// An engine key consists of a prefix and an optional timestamp suffix (package keys). The engine knows only this
// structure, the sort order, and which keys stay out of Bloom filters (filter.go);
// packages replica and mvcc give the keys their meaning. Values arrive already encrypted.
//
// As in Pebble, a table is an SSTable, to ingest is to add finished tables to the store, and to excise is to remove all
// keys in a span. A view is a point-in-time reader. A range is a span of keys that Raft replicates as a unit. Its local
// records are its Raft log and state, which are stored outside the span of its data. A range snapshot is a copy of a
// range that one store sends to another.
//
// How it is used:
//
//  1. Package raftstore collects writes of many ranges in one storage.Batch and calls Commit. The writes are either new
//     Raft log entries or the effects of applied entries. The caller asks for a sync if the batch has log entries or
//     votes.
//  2. Commit checks the keys and passes a Pebble batch to DB.Apply. Concurrent calls share a sync of the write-ahead
//     log, which package directlog writes if the file system allows it (directfs.go).
//  3. Reads go through Get, NewIter or NewView. NextPrefix skips a key's other versions. IterOptions.MinTS and MaxTS
//     skip the blocks of a table whose timestamps are all outside that interval (props.go). A view on Pebble reports
//     its waits for the disk (diskwait.go).
//  4. A range snapshot arrives as tables that a TableWriter on another store has written. The caller writes them to
//     files, syncs them, and passes them to IngestAndExcise with the range's local records.
//
// Invariants:
//
//   - I1. After a crash the engine holds all batches up to some point in commit order, and none after it. That point is
//     at or after the last synced batch.
//   - I2. A batch is atomic: reads and crashes see all of it or nothing. An ingest, with its excise and its local
//     records, is atomic too.
//   - I3. An ingest is durable when IngestAndExcise returns, and so are all batches committed before the call. If
//     another goroutine commits a batch without a sync during the call, a crash may lose that batch and keep the
//     ingest.
//   - I4. A view or iterator never changes: it sees no later commit and no later excise. It pins the memtables (up to
//     4) and the files that it reads from until it is closed.
//   - I5. The first failed write, sync, flush or compaction fails the engine permanently, and so does any corruption
//     that the engine finds. Then every call returns that error, no write is acknowledged, and the disk does not change
//     any more (see fence). The engine on Pebble also calls OnFatal once, and makes two exceptions for a full disk.
//     First, a compaction that stops for lack of space does not fail the engine, and is tried again later. Second, when
//     a write finds no space, the engine deletes its ballast, a file that keeps space in reserve, and tries the write
//     once more (see ballast).
//   - I6. An iterator with MinTS and MaxTS never skips a key that has no timestamp. It skips a tombstone only if it
//     also skips the version that the tombstone deletes.
//   - I7. The tables that a caller ingests contain only Set entries. The table that the engine builds for Ingest.Local
//     may also contain range tombstones. These do not delete the keys set in the same table, because all entries of an
//     ingested table have the same sequence number.
//   - I8. OpenPebble refuses a directory, and leaves it unchanged, if it is in use, has a newer format, or holds files
//     but is not a store.
//   - I9. The engine truncates a table only after Pebble has removed it and it has no name left. So a hard link to a
//     table stays intact (see gradualFS).
//   - I10. Pacing pauses only compactions and the removal of obsolete files, never a read or a flush. Once more
//     than busyMemTables memtables have been flushed in a minute, it is suspended at least until that minute ends, so
//     a busy store keeps up (see pacer). Beside a busy Foreground, compactions pause less the further they fall behind,
//     and not at all from debtSublevels on (see tablePace.spreadWork). Removals speed up before Pebble's removal queue
//     is full (see seriesJobsMax), provided that at most a few hundred views and iterators are open.
//   - I11. If a file is changed, shortened or missing, the engine has all durable batches or reports ErrCorrupt.
//     OpenPebble does so before it changes the store, except for a changed block of a table: there the read that needs
//     the block fails, and so does the engine, at the latest in the next scrub (see checkStore, Synced and scrubLoop).
//   - I12. A file that the disk fails to read twice is damaged like one that has changed (see rereadFS). The engine
//     stores no mark of that, so a store opens again as soon as its files can be read.
//
// Undetected damage: after a crash, damage to what the log and the manifest received in the last Options.RecordInterval
// may look like a write torn by the crash, so the batches after it are dropped. The same holds for all that was written
// by a release that does not keep the file Synced. docs/troubleshoot/damage.md has the details.
//
// Ownership: an Engine is safe for concurrent use. Pebble's own goroutines and those of spaceLoop, scrubLoop and
// syncRecorder.run live from OpenPebble to Close. The lock pebbleEngine.closeMu is held for reading by every call, and
// for writing by Close. The lock pebbleEngine.swapMu is held for reading while a reader is created, and for writing
// during the atomic step of an ingest. An iterator or view belongs to one goroutine and is closed before the engine.
// MemDisk.mu guards all state of the in-memory engine, which has no goroutine. OnFatal runs on any goroutine, with
// locks held. No other lock is taken, and nothing sleeps, while pacer.mu or gradualFS.mu is held.
//
// How to test it: go test ./raftstore/engine/... runs both engines through enginetest.RunConformance and RunModel, the
// data-driven tests in testdata, and tests that damage the log or inject a power loss or an error at every file
// operation. Changing an option that affects the on-disk format requires a gate in package version.
//
// Decided in ADR 0002 (dependencies) and ADR 0021 (freeing space).
package engine
