// Package mvcc evaluates one command on one range: it reads a storage.Reader and returns the response and a
// storage.Batch with the writes. It is pure: it has no clock, goroutines or I/O of its own.
//
// Its caller, package txn, orders the commands, takes latches (in-memory locks on keys) and timestamps, and replicates
// the writes. Env.Sealer encrypts the values.
//
// Terms:
//
//   - A plain key is a key of the KV API. A stream is an append-only sequence of records, numbered from 1.
//   - A row is an unencrypted entry with metadata of a stream. A stream's head is the row that holds its state.
//   - A stream's floor is the first sequence number that has not been truncated.
//   - A stream's epoch is a random id chosen when the stream is created. It is unrelated to a range's epoch
//     (Request.Epoch).
//   - A replicated key is a key with its tenant prefix, as shown below. The routing form of a key omits the tenant, but
//     keeps the byte 'k' or 's'. The client's key omits both. An engine key is the encoding of a replicated key on
//     disk, usually with a timestamp.
//   - To seal a value is to encrypt and authenticate it. The result is an envelope.
//   - A request id lets a range recognise a retried write. It contains the time at which the client issued it.
//   - A client id lets a stream recognise a record that is appended again. The application chooses it.
//   - An intent is a transaction's provisional version of a key, and locks the key. A prewrite is the command that
//     writes intents. To settle a transaction is to turn its intents into versions, or to remove them.
//   - Each transaction designates one of its keys as its primary key. A mark on that key records the outcome.
//   - A transaction's time limit is the time after which any node may recover it, that is, commit or abort it in place
//     of its coordinator.
//   - The oracle is the cluster's source of timestamps.
//   - A span deletion removes all engine keys of a span in one operation (storage.Batch.DeleteRange).
//   - The safe point is the oldest timestamp that can be read. A barrier temporarily keeps the safe point from
//     advancing.
//   - A plan turns a request that spans several ranges into a sequence of commands.
//   - The price of a command is an estimate of its size in bytes, made before evaluation (Command.Price).
//
// The life of a command: Parse validates the request, and determines whether it needs a timestamp and which keys to
// latch. Evaluate then calls the method of type eval that implements the command, such as get, batchGet (read.go), scan
// (scan.go), commit (Put, Delete and Commit: write.go), append, retain (append.go), read, truncate (stream_read.go),
// head, batchHead, list (rows.go), replace, redact (record.go), batchAppend (append_batch.go), deleteRange
// (delete_range.go), number (Add and SetMax: number.go), prewrite (intent.go), settle (settle.go) or eraseTenant
// (erase.go). These methods add their writes to eval.batch, and the change in stored bytes to eval.delta.
//
// A Walk (gc.go) removes old versions. Clients do not start it: package txn runs it in the background and proposes the
// commands that it returns. A Count (gc_count.go) measures what a Walk would remove, so the two must change together.
// Retention (expiry.go) and the purges of a Walk (gc_purge.go) truncate many streams in one command.
//
// # Replicated keys
//
//	tenant (4, big endian) | 'k' | key                  a plain key
//	tenant (4, big endian) | 's' | name | 0x00 0x01     P, the prefix of a stream
//	P | 'm' | seq (8, big endian)                       a record
//	P | 'm' | seq | 'a'                                 the summary of its annotations
//	P | 'm' | seq | 'a' | 'u' | user                    one of them; without a user, the application's
//	P | 'z' | 'D'                                       the annotation of the stream itself
//	P | 'z' | 'h'                                       head row
//	P | 'z' | 't' | seq (8, big endian)                 where replies to the 256 records from seq on may lie
//	P | 'z' | 'w' | seq (8, big endian)                 id block: the ids of the records from seq on
//	P | 'z' | 'd' | user | 0x00 0x01 | 0, 1 or 2        a member, its read cursor, or its private state
//	tenant | 'i' | 'j' or 'l' | user | 0x00 0x01 | name  index: a stream that the user has joined, or left
//	tenant | 'i' | 'j' | user | 0x00 0x01               the count of a long list of joined streams
//
// RowKinds (kinds.go) lists all kinds of rows, with what rotation, backups, exports and digests must do with each.
//
// Each byte 0x00 in a stream's name is stored as 0x00 0xFF. The rows under P|'z', that is, the head row and the id
// blocks, are together called the stream's tail block. The open records are the stream's newest records, whose ids have
// not been saved in an id block yet. A range is never split between the first open record and the end of the tail block
// (SplitPoint).
//
// # Stored values
//
// A version lies at keys.Version(key, commit timestamp). Numbers are big endian.
//
//	offset  size  field
//	0       1     kind: 1 put, 2 tombstone, 3 record, 4 row, 5 mark
//	1       1     flags: 1 expiry, 2 request id, 4 ahead; others are 0
//	2       8     start timestamp of the transaction; without a transaction, the commit timestamp
//	        8     flag 1: expiry, ms since 1970
//	        16    flag 2: request id, a UUIDv7: its first 48 bits are the time of issue (proto/reqid)
//	        4     flag 4: ahead, how far the clocks of the key's writers were ahead of the oracle (I6)
//	        ...   put: envelope. tombstone: envelope if flag 2, else nothing. row: payload.
//	              record: the fields of the next table. mark: see "Transactions over several ranges"
//
// The fields of a record:
//
//	size  field
//	1     state: 0 appended, 1 replaced, 2 redacted; plus 0x80 if the envelope has labels (record_labels.go)
//	1     source of the id: 0 none, 1 client id, 2 request id; plus 4 if the id begins with a sender (its length
//	      in one byte, and the user); plus 0x80 if a tag follows the id, 0x10 if the record is quiet, and 8 if its
//	      sender's cursor has stayed
//	...   length of the id as a uvarint, and the id
//	8     tag: a hash of the request id; only in the first record of an append
//	8     timestamp of the append; absent in state 0, in which the version has this timestamp
//	...   envelope; in state 2 nothing, or the time of the erasure whose repetition has removed the sender (8).
//	      A redacted reply has that time, which may be 0, and then an envelope
//
// The plaintext in an envelope consists of a kind byte, a digest and the value. The digest is the first 8 bytes of a
// SHA-256 over the request. It is present only if the version has a request id, and then bit 7 of the kind byte is set.
// The kind is repeated in the envelope so that tampering with the header's kind is detected. The digest is encrypted so
// that the disk holds no readable hash of a value. An envelope also authenticates the key, expiry and start timestamp
// of its version (storage.Meta).
//
// The payload of a head row:
//
//	size  field
//	1     state: 0, or 0x80 if the stream is deleted; plus 0x40 if a membership (members.go) follows the last field
//	8     sequence number of the newest record
//	8     floor: sequence number of the first readable record
//	16    epoch
//	8     version of the newest append
//	8     savedSeq: the ids of all records up to this sequence number are in id blocks or have expired
//	8     bytes of the open records, which come after savedSeq
//	8     bytes of all id blocks, engine keys and values
//	8     milliseconds for which records are kept
//	8     time of issue of the request that set this retention time
//
// The payload of an id block has two fields per record: the hash of the record's id (8 bytes; 0 if it has no id), and
// the milliseconds since the previous record (a uvarint). It also has the tags of the records (idBlock.append).
//
// Heads, id blocks and read cursors have only one version each: writing a new version deletes the old one. But the last
// cursor of a removed member stays below a tombstone, until garbage collection or an erasure removes both. In a tail
// block, only members and the annotation are sealed: stream names, ids, sequence numbers and times are metadata that the envelope does not
// cover.
//
// # How a stream detects duplicate records
//
// A record's id is its client id or, when it has none, the request id and the record's index in the request. An Append
// looks up the ids of its records in the stream's Window: a table from hashes of ids to sequence numbers, for the last
// 10 minutes. The leader keeps windows between evaluations (Env.Window). If the window is not cached, the Append
// rebuilds it from the id blocks and the open records. The ids of the open records are saved in a new block when there
// are enough of them (idBlockRecords, idBlockBytes), and before a Truncate removes the records. When a hash matches,
// the Append compares the full id with the id in the stored record, unless the record was erased, truncated or lies in another
// range. A deletion ends a stream's client ids, but a request that is sent again still gets its answer (receipt.go).
//
// A small window has no index, and can be flattened to a byte string (window_flat.go).
//
// For a plain key, each version stores the id of the request that wrote it. If the key is written often (a busy key), a
// Window caches the ids of its newest versions (recent.go).
//
// # Transactions over several ranges
//
// Package coordinator sends the commands prewrite, check and settle. A prewrite stores an intent for each
// key at keys.Data(key), before the key's versions:
//
//	size  field
//	1     0x12
//	1     flags: 1 the key is the primary one, 2 the transaction needs one round (PrewriteRequest.one_round),
//	      4 the transaction is large, 8 the intent is lock-only
//	8     start timestamp
//	8     timestamp of the intent: the transaction commits at it or later
//	8     time until which only the coordinator may end the transaction, ms since 1970
//	...   number of keys as a uvarint, then each key in routing form, prefixed by its length. The primary key's
//	      intent lists all other keys of the transaction; every other intent lists only the primary key
//	...   the stored version that a commit writes, without the "ahead" field
//
// A lock-only intent lies on a key that the transaction has only read (lock_only.go). It has no version, and is simply
// removed when the transaction is settled. It blocks writes and prewrites, but not reads or the checks of conditions.
//
// The intent of an append lies on the stream's head row (append_txn.go). Instead of a version, it holds the first
// sequence number (8), the stream's epoch (16), and the stored records encoded like the list of keys. That of a send
// also holds its other rows, such as the cursor (commit_send.go).
//
// When a transaction ends, its primary key gets a mark at keys.Mark(key, start timestamp). That engine key sorts after
// the intent and before all versions. A mark has the same header as a version. In the mark of a committed transaction,
// the header is followed by the commit timestamp (8). As long as the transaction may have intents left, the mark also
// lists the transaction's other keys, encoded as in an intent. Garbage collection removes neither intents nor marks
// that still list keys. It reports their transactions for recovery (Walk.UnsettledTxns).
//
// # Streams over several ranges
//
// A stream's records may lie in several ranges. The last of these ranges, the tail range, holds the tail block and will
// hold the next record. Append and Head go to the tail range (keys.StreamTail). Read and Truncate may need a sequence
// of commands, of which the first goes to the tail range. The later commands have Request.Continued set. Each response
// names in ResumeKey where the next command continues: a sequence number in 8 bytes, big endian. An empty ResumeKey
// ends the sequence.
//
//   - Read. The first response has the head. It also has records if the page begins in the tail range. ResumeKey is the
//     first sequence number that the page still lacks; in a reverse read, it is that number plus 1. The next command
//     goes to the range that holds this record. That command's after_seq and before_seq select the rest of the page,
//     excluding records that were appended after the first response. If a Truncate removed records between two
//     commands, ReadPlan finds a gap. It then returns the records before the gap with more = true, or starts again when
//     there are none.
//
//   - The floor in a Read. A forward Read with after_seq = 0 begins at the floor. With a greater after_seq, it fails
//     with a BelowFloorError if the next record is below the floor. A reverse Read ends at the floor.
//
//   - Truncate. The first command moves the floor. Each command deletes up to 10,000 records of its range below the
//     floor, the newest first. The records below ResumeKey remain to be deleted. The next command has before_seq =
//     ResumeKey, and goes to the range that holds the keys just before record ResumeKey (Route.Before). If the caller
//     stops early, records remain below the floor. They are never visible, and garbage collection deletes them.
//
//   - Replace and Redact go to the range of their record. If the head lies in another range, the caller must first
//     check that the record is not below the floor.
//
//   - List. Each range returns the streams that have their tail blocks in it.
//
// ScanPlan, ReadPlan, TruncatePlan and ListPlan produce these sequences of commands. To use a plan, send the command
// that Next returns, pass the response to Answer, and repeat until Next returns false.
//
// # Conversations
//
// A stream may have members (members*.go). A member is a row of the tail block that is sealed and versioned like a plain
// key. Its value is the first sequence number that it may see (8), flags (1), and the application's data. Its read cursor
// is the next row, with a sequence number as its payload. So a Send checks the member, appends and moves the cursor in
// one command, under the latch of the head. A record's sender is a part of its id.
//
// The index lists the streams of each user. Its keys are versioned like plain keys, and have empty values. Only
// SetMembers changes members, alone or in a Commit: it is a transaction on the index, whose changes to the members follow the records in the
// intent on the head. A user's list of joined streams is never split, so it can be counted (members_count.go).
//
// # Private states
//
// A member's private state (members_state*.go, members_notices.go) is a sealed row after its cursor. Like the cursor, it has one
// version in each membership. The head has the size of all states, so a stream without any needs no lookup. A send adds its
// notices to the states of other members. Readers leave out what the cursor, the floor or a recall has ended.
//
// # Annotations
//
// An annotation (annotations*.go) is sealed and versioned like a plain key, and its versions recognise retries in the same
// way. Each owner has a row of its own, so writers never conflict. A record's summary has the number (4) and the cost (4) of its
// annotations. It has only one version, which tells a sync that the set has changed, also after the tombstones are collected.
// A flag in the head says whether reads need to look for annotations.
//
// # Invariants
//
//	I1. The result of Evaluate depends on Env (with the bytes from Draw) and the command alone. Evaluate changes
//	    neither the reader nor the command. It does update the Window, but that is only a cache and never affects a
//	    response.
//	I2. A batch writes only keys of Env.Tenant in [Env.Start, Env.End). DeltaBytes is exactly the resulting change in the
//	    total size of the stored keys and values.
//	I3. A new version's timestamp is above all versions of its key (ErrTimestampOrder).
//	I4. Sequence numbers of a stream are dense: head.last+1 is the next, and all records in [floor, last] exist. If a
//	    Read finds one of them missing in the tail range, it reports corruption.
//	I5. The key of a stream's next record, its open records and its whole tail block are in the same range.
//	I6. A request normally commits after the time in its id, so the search for a duplicate can stop at the first
//	    version older than that time. But a client's clock may be fast: an id stamped 1000 ms may commit at 900 ms.
//	    The "ahead" field of a key's newest version is an upper bound on this lead (here 100 ms). The bound covers all
//	    of the key's ids that are still accepted. The search goes back further by that amount. For the first attempt
//	    of a request, the search usually stops at the newest version.
//	I7. A request id or client id is remembered for as long as a request with that id is accepted. An id is forgotten
//	    once RequestWindowMillis plus the allowed clock skew (RequestAheadMillis) have passed since the commit. By then,
//	    requests with that id are refused as too old.
//	I8. Garbage collection (Walk) does not change the result of any read at or above its tenant's safe point. For each
//	    plain key, it keeps the newest version at or below the safe point. If that version is a tombstone or has
//	    expired, it may be removed, but only together with all older versions. Reads below the safe point are refused.
//	    A request is also refused if its id is so old that an earlier attempt could have committed below the safe
//	    point. The safe point is older than every version that I6 and I7 need.
//	I9. While the head of a stream has an intent, the stream's tail block does not change, and the new records are only
//	    in the intent. So an abort leaves no gap in the sequence numbers, no read finds an uncommitted record, and the
//	    commit can always use the sequence numbers that the prewrite reserved.
//	I10. A tenant's safe point (SafePoint) never decreases. A new barrier is accepted only if it is at or above the safe
//	    point at the time of the barrier's commit. So the barrier is also at or above every safe point that was
//	    computed before it existed. A consumer's hold is raised to the safe point instead of being refused.
//	    That also holds when the cluster's history is raised, because the system tenant's record says since when (RecordedHistory).
//	I11. A write to a stream that has succeeded gets the same answer, and has no further effect, for as long as its
//	    request id is accepted. That holds after every later change of the stream, also its deletion (Env.Lifecycle).
//	    Only the version of an append may be missing, if its first record lies in another range by then.
//	I12. Only a member's row grants access, and every command reads the head with it. So once a SetMembers has committed,
//	    no command sees the members from before. Nor does an edit that it forbids commit after it, because it waits for the lease.
//	    The index only says where to look.
//	I13. After a timestamp T, any change to a stream with members leaves a timestamp above T in its head or in the
//	    member's cursor or state, which garbage collection never removes. So a sync needs no old versions (ChangedSince).
//	I14. The times of a stream's readable records (RecordTimeMs) never fall, and none lies after its record's append. An
//	    original time serves only Seek and retention. Ids, rounds and garbage collection go by versions.
//	I15. If a list of joined streams has a count, it is the number of keys whose newest version or intent is an entry.
//	I16. A record, its summary and its annotations lie in one range, and are purged in one batch. Each change of an annotation
//	    replaces the summary, which counts those that are not deleted. Before the first value there is no summary, but
//	    there may be tombstones.
//	I17. If a head has hints and members, no record above hints.redactedUpTo is redacted or quiet. A redaction raises that number in its
//	    own command or with its lease. The first members raise it to the last record. With hints.newestIntact, the last
//	    record is not redacted either.
//	I18. Each readable reply to a readable root lies in a span of the row for the root's block (threads.go). The spans may cover
//	    any other records too, so an aborted transaction may leave one. No count is stored.
//	I19. states.stateBytes is the size of the states of the present members, and no record above states.recalledUpTo that has a
//	    notice is redacted. A change of a state is no change for any other member's sync (I13).
//
// To test: go test ./txn/mvcc. The tests compare plain keys and streams with models, under random splits and garbage
// collection, and recount the stored bytes after each command. testdata holds data-driven tests of garbage collection.
//
// Decided in ADR 0005 (streams), 0015 (request ids), 0021 (garbage, barriers), 0027 (transactions), 0071 (members),
// 0100 (threads), 0101 (private states).
package mvcc
