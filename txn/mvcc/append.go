package mvcc

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/branch"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// appender evaluates an Append, Truncate or Retain, which write into a stream's tail block.
type appender struct {
	*eval
	keys   streamKeys
	h      headRow // the stream's head; updated in memory, then written back
	window *Window // if the leader has no cached window, nil until loadWindow is called
	sender string  // the user of a Send; empty for all other commands
	// imports is true if the records of the request have senders and times of their own. Other commands ignore these.
	imports bool
	// options are those of the sender's request, or nil.
	options    *vipkvpb.SendOptions
	leftCursor bool // set by publish: the record says that its sender's cursor stays
}

// newAppender reads the head of the named stream and returns an appender for the stream.
func (e *eval) newAppender(name []byte) (*appender, error) {
	a := &appender{eval: e, keys: streamKeys{keys.StreamPrefix(e.Tenant, name)}, window: e.Window}
	var err error
	a.h, err = e.readHead(a.keys)
	return a, err
}

// marksOf returns the labels of a record of the request, and whether it is quiet. A plain append ignores both.
func (a *appender) marksOf(rec *vipkvpb.Record) (labels sealedLabels, quiet bool) {
	if a.sender == "" && !a.imports {
		return nil, false
	}
	return encodeLabels(rec.GetLabels().GetItems()), rec.GetQuiet()
}

// conflict returns a StreamConflictError that describes the stream's current head.
func (a *appender) conflict(reason string) *rpcerr.StreamConflictError {
	c := &vipkvpb.StreamConflict{Reason: reason, Stream: streamName(a.keys.prefix)}
	if a.h.exists() {
		c.LastSeq, c.Epoch = a.h.last, append(c.Epoch, a.h.epoch[:]...)
	}
	return &rpcerr.StreamConflictError{StreamConflict: c}
}

func (e *eval) append(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	return a.appendOnce(r)
}

// appendOnce appends the records, unless the stream has them already.
func (a *appender) appendOnce(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	if dup, err := a.check(r); err != nil || dup != nil {
		return dup, err
	}
	return a.write(r)
}

// check decides whether the records may be appended, and returns nil, nil if so. If the stream already contains them,
// it returns the response for a duplicate.
func (a *appender) check(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	if err := a.checkTimes(r); err != nil {
		return nil, err
	}
	if err := a.loadWindow(); err != nil {
		return nil, err
	}
	if dup, err := a.duplicate(r); err != nil || dup != nil {
		return dup, err
	}
	return nil, a.checkExpected(r)
}

// checkTimes refuses request ids and client ids so old that the stream may have forgotten them.
func (a *appender) checkTimes(r *vipkvpb.AppendRequest) error {
	if err := a.checkIssued(r.RequestId); err != nil {
		return err
	}
	for _, rec := range r.Records {
		if rec.GetClientIdMs() == 0 {
			continue
		}
		if err := reqid.CheckClientID(rec.ClientIdMs, a.Now.Physical()); err != nil {
			return err
		}
	}
	return nil
}

// checkExpected checks the request's expect_last_seq and expect_epoch against the head, and the membership of a
// sender.
func (a *appender) checkExpected(r *vipkvpb.AppendRequest) error {
	if err := a.checkMaySend(); err != nil {
		return err
	}
	last := a.h.last
	if a.h.deleted {
		last = 0
	}
	if r.ExpectLastSeq != nil && *r.ExpectLastSeq != last {
		return a.conflict("expect_last_seq is not the stream's last sequence number")
	}
	switch c := branch.ParseCondition(r.ExpectEpoch); {
	case len(c.Epoch) != 0 && !a.h.exists() || !c.Accepts(a.h.epoch[:]):
		return a.conflict("expect_epoch is not the stream's epoch")
	case c.Before != 0 && uint64(a.h.lastVersion) >= c.Before:
		return a.conflict(branch.Lost)
	}
	return nil
}

// matchedRecord is a stored record that has the id of a record in the request.
type matchedRecord struct {
	seq     uint64
	version proto.Timestamp // its append's timestamp; 0 if it is no longer stored, or in another range
	same    bool            // its body equals the request's, or the original body is unavailable
}

// duplicate returns the response to an append that was carried out or answered before, and nil for a new one.
func (a *appender) duplicate(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	return a.answerRetry(r, a.matchIDs)
}

// matchIDs looks up the ids of the request's records. If the stream has all of them, with consecutive sequence numbers
// and the same bodies, the request is a retry and matchIDs returns its response. If the stream has none of them, the
// request is new and matchIDs returns nil. Anything else is a conflict. matchIDs stops at the first difference, so
// the amount that it decrypts is limited to the size of the request plus one record.
func (a *appender) matchIDs(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	var first *matchedRecord
	for i := range r.Records {
		match, err := a.find(a.idOf(r, i), r.Records[i])
		if err != nil {
			return nil, err
		}
		if i == 0 {
			first = match
		}
		if (match == nil) != (first == nil) ||
			match != nil && (!match.same || match.seq != first.seq+uint64(i)) {
			return nil, a.mismatchError(r)
		}
	}
	if first == nil {
		return nil, nil
	}
	return duplicateAnswer(first.seq, len(r.Records), a.h.epoch, first.version), nil
}

// mismatchError returns the error for a request that repeats some ids of the stream but differs from the request that
// appended them.
func (a *appender) mismatchError(r *vipkvpb.AppendRequest) error {
	for i := range r.Records {
		id := a.idOf(r, i)
		if _, ok := a.seqOf(id); ok && id.kind() == idRequest {
			return errReused()
		}
	}
	return a.conflict("the stream has some of the client ids already, with other bodies or labels, or in " +
		"other positions")
}

// seqOf looks up id in the window, by its hash alone, and returns the record's sequence number. ok is false if the id
// is unknown or has expired.
func (a *appender) seqOf(id recordID) (seq uint64, ok bool) {
	if a.h.deleted && id.kind() == idClient {
		return 0, false // a new stream may get the same messages again
	}
	return a.window.find(id.hash(a.h.epoch), a.Now)
}

// find returns the record that has the given id, and compares it with want. It returns nil if the stream has no
// such record or the id has expired.
func (a *appender) find(id recordID, want *vipkvpb.Record) (*matchedRecord, error) {
	seq, ok := a.seqOf(id)
	if !ok {
		return nil, nil
	}
	key := a.keys.record(seq)
	if seq < a.h.floor || !keys.Within(key, a.Start, a.End) {
		fault.Reached("record-known-by-hash")
		version, err := a.appendedAt(seq)
		return &matchedRecord{seq: seq, version: version, same: true}, err
	}
	f, err := a.lookup(key, 0)
	if err != nil {
		return nil, err
	}
	if f.ts == 0 {
		return nil, errMissingRecord(seq)
	}
	rec, err := recordOf(&f)
	if err != nil {
		return nil, err
	}
	// An erasure removes the id, so the hash decides. The stub of a lost record (mend.go) has the version of its append.
	erased := rec.state == recordRedacted && rec.id.source == idNone && f.ts > rec.appended
	if !erased && (rec.id.source != id.source || !bytes.Equal(rec.id.id, id.id)) {
		return nil, nil // another id with the same hash
	}
	match := &matchedRecord{seq: seq, version: rec.appended, same: true}
	if rec.state == recordAppended {
		old, err := a.openRecord(f.header, key, &rec)
		if err != nil {
			return nil, err
		}
		labels, quiet := a.marksOf(want)
		if match.same = bytes.Equal(old.body, want.GetBody()) && bytes.Equal(old.labels, labels) && rec.quiet == quiet; !match.same {
			a.conflictBytes += len(old.body)
		}
	}
	return match, nil
}

// write appends the records and replaces the head.
func (a *appender) write(r *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	p, err := a.prepare(r, a.Now)
	if err == nil && a.options != nil {
		err = a.notify(p.first)
	}
	if err != nil {
		return nil, err
	}
	return p.answer(a.Now), a.publish(&p, a.Now)
}

// prepare numbers and seals the records of a request. start is the start timestamp of their transaction. It writes
// only where replies lie, which does no harm if the records never follow (I18).
func (a *appender) prepare(
	r *vipkvpb.AppendRequest, start proto.Timestamp,
) (p pendingAppend, err error) {
	if !a.h.exists() {
		a.Draw(a.h.epoch[:])
	}
	p = pendingAppend{first: a.h.last + 1, epoch: a.h.epoch, records: make([][]byte, len(r.Records))}
	if !keys.Within(a.keys.record(p.first), a.Start, a.End) {
		return p, fmt.Errorf("next record %d is in another range than the stream's tail", p.first)
	}
	cursorStays, err := a.cursorStays()
	if err == nil && (a.sender != "" || a.imports) {
		err = a.admitReplies(r.Records, p.first)
	}
	if err != nil {
		return p, err
	}
	h := header{kind: kindRecord, start: start}
	for i := range r.Records {
		key, rec := a.keys.record(p.first+uint64(i)), storedRecord{state: recordAppended, id: a.idOf(r, i), cursorStays: cursorStays}
		if i == 0 && a.Lifecycle {
			rec.tag = tagOf(r)
		}
		if a.imports {
			rec.timeMs = r.Records[i].GetTimeMs()
			rec.untimedImport = a.Corrections && rec.timeMs == 0 && r.Records[i].GetSender() != ""
		}
		content := recordContent{body: r.Records[i].GetBody()}
		content.labels, rec.quiet = a.marksOf(r.Records[i])
		stored := make([]byte, 0, versionOverhead+len(rec.id.id)+len(content.labels)+len(content.body))
		p.records[i], err = a.appendRecord(stored, h, key, &rec, content)
		if err != nil {
			return p, err
		}
	}
	return p, nil
}

// publish writes prepared records with a commit timestamp, and replaces the head.
func (a *appender) publish(p *pendingAppend, commit proto.Timestamp) error {
	if a.h.deleted && a.Lifecycle {
		a.writeEventAt(commit, eventCreate, &a.h, nil)
	}
	if !a.h.exists() {
		a.h.floor, a.h.epoch, a.h.deleted, a.h.originalTimes, a.h.marked = p.first, p.epoch, false, false, false
	}
	added := make([]windowID, len(p.records))
	for i, stored := range p.records {
		key := a.versionKey(a.keys.record(p.first+uint64(i)), commit)
		rec, err := parseRecord(a.keys, key, stored)
		if err != nil {
			return err
		}
		a.h.openBytes += uint64(a.set(key, stored))
		a.h.originalTimes = a.h.originalTimes || rec.timeMs != 0
		if a.noteNewest(&a.h, rec.timeMs); rec.quiet {
			a.h.noteUncounted(p.first + uint64(i))
		}
		a.leftCursor, a.h.marked = rec.cursorStays, a.h.marked || rec.labelled || rec.quiet
		added[i] = windowID{rec.id.hash(a.h.epoch), commit.Physical(), rec.tag}
	}
	a.h.last, a.h.lastVersion = a.h.last+uint64(len(p.records)), commit
	return a.finish(added, false)
}

// finish updates the tail block. added has the ids of the records that this command appends. If there are enough open
// records, or saveAll is set, finish saves their ids in an id block. Then it deletes expired id blocks and writes the
// head. It updates the window only at the end, so that a failure leaves the window unchanged.
func (a *appender) finish(added []windowID, saveAll bool) error {
	w := a.window
	openCount := len(w.from(a.h.savedSeq+1)) + len(added)
	var block *idBlock
	blocks := w.blocks
	if openCount >= idBlockRecords || a.h.openBytes >= idBlockBytes || saveAll {
		block, blocks = a.saveIDs(added)
		a.h.savedSeq, a.h.openBytes = a.h.last, 0
	}
	newBytes := int64(0)
	var key, value []byte
	if block != nil && block.count > 0 {
		payload := block.append(nil)
		block.size, block.ids = len(payload), nil
		key, value = keys.Version(a.keys.ids(block.first), a.Now), a.rowValue(payload)
		newBytes = int64(len(key) + len(value))
	}
	blocks = a.evict(blocks, newBytes)
	if a.h.blockBytes+newBytes > TailBytesMax {
		return a.tailFullError(blocks)
	}
	if newBytes > 0 {
		a.h.blockBytes += a.set(key, value)
		blocks = append(blocks[:len(blocks):len(blocks)], *block)
	}
	if err := a.writeHead(a.keys, &a.h); err != nil {
		return err
	}
	for i, id := range added {
		w.add(a.h.last+1-uint64(len(added)-i), id)
	}
	w.expire(a.Now)
	if block != nil || len(blocks) != len(w.blocks) {
		w.blocks, w.checkpoints = blocks, w.checkpoints[:0]
	}
	w.setVersion(a.Now, a.h.last)
	return nil
}

// saveIDs makes an id block of the open records, except for expired ids. If the newest stored block is small, saveIDs
// merges it into the new one. That saves space, because the key of each block repeats the stream's name. It returns the
// new block, and the stored blocks that remain.
func (a *appender) saveIDs(added []windowID) (b *idBlock, others []idBlock) {
	first, others := a.h.savedSeq+1, a.window.blocks
	if n := len(others); n > 0 && others[n-1].count < idBlockRecords &&
		others[n-1].last() == a.h.savedSeq {
		first = others[n-1].first
		a.deleteIDs(&others[n-1])
		others = others[:n-1]
	}
	ids := slices.Concat(a.window.from(first), added)
	for len(ids) > 0 && !remembered(ids[0].at, a.Now) {
		ids = ids[1:]
	}
	b = &idBlock{first: a.h.last + 1 - uint64(len(ids)), count: len(ids), ids: ids, version: a.Now}
	if len(ids) > 0 {
		b.newest = ids[len(ids)-1].at
	}
	return b, others
}

// deleteIDs deletes a stored id block.
func (a *appender) deleteIDs(b *idBlock) {
	a.h.blockBytes -= a.drop(keys.Version(a.keys.ids(b.first), b.version), headerBytes+b.size)
}

// evict deletes expired id blocks and returns the remaining blocks. It stops after evictBlocksMax deletions, unless
// more are required to make room for a new block of size newBytes.
func (a *appender) evict(blocks []idBlock, newBytes int64) []idBlock {
	for n := 0; len(blocks) > 0 && !remembered(blocks[0].newest, a.Now); n++ {
		if n >= evictBlocksMax && a.h.blockBytes+newBytes <= TailBytesMax {
			break
		}
		a.deleteIDs(&blocks[0])
		blocks = blocks[1:]
	}
	return blocks
}

// tailFullError returns the error for a command whose new id block would exceed TailBytesMax. The error's retry delay
// is the time until the oldest block expires.
func (a *appender) tailFullError(blocks []idBlock) error {
	waitMs := int64(1)
	if len(blocks) > 0 {
		waitMs = max(waitMs, blocks[0].newest+rememberMillis+1-a.Now.Physical())
	}
	return &rpcerr.TailFullError{TailFull: &vipkvpb.TailFull{
		Bytes: uint64(a.h.blockBytes), Limit: TailBytesMax, RetryAfterMs: waitMs,
	}}
}

// retain sets how long the stream keeps its records. A delayed request must not overwrite a newer setting. So if the
// current setting comes from a request that was issued after r, retain changes nothing. In that case it succeeds if r
// asks for the current setting, and otherwise refuses r's id as too old. A client that is still waiting then retries
// with a new id.
func (e *eval) retain(r *vipkvpb.RetainRequest) (*vipkvpb.RetainResponse, error) {
	a, err := e.newAppender(r.Stream)
	if err != nil {
		return nil, err
	}
	if err := a.checkIssued(r.RequestId); err != nil {
		return nil, err
	}
	receipt := a.receiptKey('r', r.RequestId, encodeSeq(uint64(r.KeepMs)))
	if _, done, err := a.readReceipt(receipt); err != nil || done {
		return &vipkvpb.RetainResponse{}, err
	}
	if !a.h.exists() {
		return nil, a.conflict("the stream does not exist")
	}
	a.writeReceipt(receipt, nil) // an error below discards it
	issued := a.Now.Physical()
	if r.RequestId != nil {
		issued = reqid.ID(r.RequestId.Id).Millis()
	}
	if issued < a.h.keepIssuedMs { // a newer request came first
		if r.KeepMs != a.h.keepMs {
			return nil, reqid.OutsideWindow(issued, max(a.Now.Physical(), a.h.keepIssuedMs+1), 0)
		}
		return &vipkvpb.RetainResponse{}, nil
	}
	before := a.h
	a.h.keepMs, a.h.keepIssuedMs = r.KeepMs, issued
	if before.eventKeepMs() != a.h.eventKeepMs() {
		a.writeEvent(eventRetain, &before, nil)
	}
	return &vipkvpb.RetainResponse{}, a.replaceHead()
}

// replaceHead rewrites the head row after a change that does not affect record ids. If the window was up to date, it
// remains valid for the new version of the head.
func (a *appender) replaceHead() error {
	oldVersion := a.h.version
	if err := a.writeHead(a.keys, &a.h); err != nil {
		return err
	}
	if a.window != nil && a.window.version == oldVersion && a.window.filled {
		a.window.setVersion(a.Now, a.h.last)
	}
	return nil
}
