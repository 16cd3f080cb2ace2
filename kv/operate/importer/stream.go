package importer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

// Limits for appending one batch.
const (
	batchBytesMax    = 256 << 10
	rowOverheadBytes = 64 // about what a row takes on a disk besides its names and its content
	attemptsMax      = 5  // attempts per batch that may end in a conflict or an unknown outcome
	// continueAttemptsMax replaces attemptsMax with Config.Continue, where other clients may be appending too.
	continueAttemptsMax = 100
)

// stream imports one conversation. Only one worker uses it.
type stream struct {
	cfg    *Config
	shared *shared
	tenant string
	name   string
	tenantState
	file string // of one of its messages, for warnings
	line int

	ended    bool   // the state has the reach of all messages so far
	headRead bool   // true once readHead has succeeded
	deleted  bool   // the application has deleted the conversation, so its messages are skipped
	position uint64 // position of the last message passed to add
	lastSeq  uint64 // number of the stream's last known record
	floorSeq uint64 // number of its first readable record
	epoch    uint64 // a hash of it; 0 while the stream does not exist
	// offset is a record's number minus its message's position. It is not 0 if the stream was deleted before the import,
	// because the numbers then continue. aligned is true once the offset is known; see align.
	offset  uint64
	aligned bool
	floor   *client.Record // the record at floorSeq without its body, once it is read
	inOrder bool           // checkTimes has found no record that is newer than the messages

	pending      []message // messages that are not known to be in the stream
	pendingBytes int       // total size of the bodies in pending
	// lines holds the line of each client id of the batch. Unless reader.uniqueIDs is set, it is left to the stream to
	// refuse an id that the sender has used in an earlier batch.
	lines map[digest]int

	indexed     uint64 // with Config.Continue: shared.index needs no record up to this number
	oldestMs    uint64 // with Config.Continue: the original time of the record at floorSeq, or 0
	firstSecond uint64 // with Config.Continue: the importedSecond of the first record that has one, or 0

	// found is the last message that missingByID has found, by its position, and the number of its record.
	found struct{ position, seq uint64 }

	messageSeq   uint64 // the number of the newest record that is known to belong to a message
	otherSeq     uint64 // the number of the newest record before that one that belongs to none, or 0
	appendedFrom uint64 // the records before this number are older than this run's appends; 0: it has had nothing to append
	newestMs     uint64 // the time of the newest message
	earlier      *reach // nil until wasTruncated has read it

	outdated []placed // the messages that were found with an outdated body since clean
	reacted  []placed // the messages that were found or appended since storeReactions
	// The records from unfinished on may lack their reactions; 0: none. It is valid if unfinishedKnown is true.
	unfinished      uint64
	unfinishedKnown bool
	ownUnfinished   bool // this import has set unfinished, and not an interrupted one

	tally
	doubt     error // describes the first unverified message
	doubtLine int   // the line of that message
	verified  bool  // a message had the client id and the body of its record
}

// tally counts what has become of messages.
type tally struct {
	messages   uint64
	members    uint64 // that this import has added
	appended   uint64 // messages that this import has appended
	duplicates uint64 // messages that the stream already had
	unverified uint64 // duplicates whose record has lost its body
	uncompared uint64 // messages of a dry run that cannot read the stream
	skipped    uint64 // messages of a deleted conversation

	annotations uint64 // that this import has written
	cleaned     uint64 // records whose bodies it has replaced
}

func (t *tally) add(o tally) {
	*t = tally{t.messages + o.messages, t.members + o.members, t.appended + o.appended, t.duplicates + o.duplicates,
		t.unverified + o.unverified, t.uncompared + o.uncompared, t.skipped + o.skipped, t.annotations + o.annotations, t.cleaned + o.cleaned}
}

// done returns the number of messages that need no more work.
func (s *stream) done() uint64 { return s.appended + s.duplicates + s.uncompared + s.skipped }

// add processes the next message of the file. It flushes when a batch is full.
func (s *stream) add(ctx context.Context, m message) error {
	if !s.headRead && s.cl != nil {
		if err := s.readHead(ctx); err != nil {
			return err
		}
		if err := s.checkDeleted(ctx, m); err != nil {
			return err
		}
		s.headRead = true
	}
	if s.deleted {
		s.tally.add(tally{messages: 1, skipped: 1})
		return nil
	}
	// A stream that was deleted continues its numbers, so only its first append shows those of the roots.
	awaitsRoot := m.thread.root != "" && s.lastSeq == 0 && !s.cfg.DryRun
	if len(s.pending) > 0 && (s.pendingBytes+len(m.body) > batchBytesMax || awaitsRoot) {
		if err := s.flush(ctx); err != nil {
			return err
		}
	}
	s.ended = false
	s.position++
	s.messages++
	m.position, s.newestMs = s.position, max(s.newestMs, uint64(max(m.sentMs, 0)))
	id := digestOf([]byte(m.clientID))
	if line, ok := s.lines[id]; ok {
		return repeatedID(s.where(m), m, fmt.Sprintf("line %d", line))
	}
	if s.lines == nil {
		s.lines = make(map[digest]int)
	}
	s.lines[id] = m.line
	s.pending = append(s.pending, m)
	s.pendingBytes += len(m.body)
	if len(s.pending) >= s.cfg.Batch {
		return s.flush(ctx)
	}
	return nil
}

// flush appends the pending messages that the stream does not have (I2).
func (s *stream) flush(ctx context.Context) error {
	limit := attemptsMax
	if s.lines = nil; s.cfg.Continue {
		limit = continueAttemptsMax
	}
	outcomeUnknown := false // true once an append has had an unknown outcome
	for attempts := 0; ; attempts++ {
		if err := s.settle(ctx, outcomeUnknown); err != nil || len(s.pending) == 0 {
			return err
		}
		if err := s.checkDoubt(); err != nil {
			return err
		}
		if err := s.checkTimes(ctx); err != nil || len(s.pending) == 0 {
			return err
		}
		if attempts == 0 {
			s.warnOfRetention()
			if err := s.beginAppending(ctx); err != nil {
				return err
			}
		}
		switch {
		case s.cl == nil && !s.isNew:
			s.uncompared += s.takePending()
			return nil
		case s.cfg.DryRun:
			for _, m := range s.pending {
				s.annotations += uint64(len(m.reactions))
			}
			s.noteRecords(s.lastSeq+1, math.MaxUint64)
			s.appended += s.takePending()
			return nil
		case attempts == limit:
			return s.unconfirmedError(outcomeUnknown)
		}
		if err := s.markUnfinished(ctx); err != nil {
			return err
		}
		if err := s.findRoots(); err != nil {
			return err
		}
		expectedSeq := s.lastSeq
		reply, err := s.append(ctx)
		_, conflict := errors.AsType[*rpcerr.StreamConflictError](err)
		_, ambiguous := errors.AsType[*rpcerr.AmbiguousError](err)
		switch {
		case err == nil && reply.Duplicate && reply.LastSeq <= expectedSeq:
			return repeatedID(s.where(s.pending[0]), s.pending[0], fmt.Sprintf("position %d", reply.FirstSeq))
		case err == nil && (reply.FirstSeq == expectedSeq+1 || !reply.Duplicate):
			if expectedSeq == 0 { // the append has made the stream, perhaps again
				s.floorSeq, s.offset, s.aligned = reply.FirstSeq, reply.FirstSeq-1, true
			}
			s.lastSeq, s.indexed, s.epoch = reply.LastSeq, reply.LastSeq, hashOf(reply.Epoch)
			s.noteRecords(reply.FirstSeq, reply.LastSeq)
			for i, m := range s.pending {
				s.noteReacted(m, reply.FirstSeq+uint64(i))
				if err := s.noteRoot(m, reply.FirstSeq+uint64(i)); err != nil {
					return err
				}
			}
			s.appended += s.takePending()
			return s.storeReactions(ctx)
		case ambiguous && ctx.Err() == nil, err == nil && expectedSeq == 0: // the latter may be the client's own retry
			outcomeUnknown = true
		case err != nil && !conflict:
			return s.wrapError(err)
		}
		if err := s.readHead(ctx); err != nil {
			return err
		}
		if s.lastSeq == expectedSeq && conflict { // no other client has appended, so a retry would conflict again
			hint := "this message or one of the next repeats a client id; --dry-run finds ids that repeat in the file"
			if last := s.pending[len(s.pending)-1]; time.Since(time.UnixMilli(last.timeMs)) < time.Hour {
				hint += ". If its time lies in the future, compare this machine's clock with the cluster's"
			}
			return &Error{Mismatch, s.wrapError(err).Error(), hint}
		}
	}
}

// append sends the pending messages, on condition that the stream ends at s.lastSeq. It waits while the stream cannot
// take more records.
func (s *stream) append(ctx context.Context) (client.Appended, error) {
	records, send := make([]client.Record, len(s.pending)), s.cl.Append // which older clusters know too
	bytes := 0
	for i := range s.pending {
		m := &s.pending[i]
		r := m.record()
		records[i], bytes = forAppend(r), bytes+r.SizeVT()+(1+len(m.reactions))*(len(s.name)+rowOverheadBytes)
		if m.needsImport() {
			send = s.cl.Import
		}
	}
	if err := s.takeRoom(ctx, bytes); err != nil {
		return client.Appended{}, err
	}
	for expectedSeq := s.lastSeq; ; {
		reply, err := send(ctx, s.name, records, client.AppendOptions{ExpectLastSeq: &expectedSeq})
		if isDenied(err) && s.dropSenders() {
			return s.append(ctx)
		}
		full, ok := errors.AsType[*rpcerr.TailFullError](err)
		if !ok {
			return reply, err
		}
		if err := (wait.Real{}).Sleep(ctx, max(rpcerr.PauseOf(full), time.Second)); err != nil {
			return reply, err
		}
	}
}

// takeRoom precedes a write. It fails while the disks still have room for the tenants that serve.
func (s *stream) takeRoom(ctx context.Context, bytes int) error {
	if s.room == nil {
		return nil
	}
	return s.room.Take(ctx, s.tenant, bytes)
}

// dropSenders lets a role that may only append store the pending messages. It reports whether it has changed them.
func (s *stream) dropSenders() (dropped bool) {
	if slices.ContainsFunc(s.pending, func(m message) bool { return m.timeMs != 0 || m.mayChange }) {
		return false
	}
	for i, m := range s.pending {
		if m.sender != "" {
			s.shared.warn(m, "the saved credential needs the action amend to store the message's sender; "+notErasable)
			s.pending[i].sender, dropped = "", true
		}
	}
	return dropped
}

// takePending empties s.pending, and returns how many messages it had.
func (s *stream) takePending() uint64 {
	n := len(s.pending)
	s.pending, s.pendingBytes = nil, 0
	return uint64(n)
}

// readHead sets s.lastSeq, s.floorSeq, s.epoch and s.keep.
func (s *stream) readHead(ctx context.Context) error {
	h, err := s.cl.Head(ctx, s.name)
	if err != nil {
		return s.wrapError(err)
	}
	if s.epoch != 0 && hashOf(h.Epoch) != s.epoch {
		return &Error{Mismatch, s.wrapError(errors.New("the stream was deleted during the import")).Error(),
			"import again; --reimport-deleted makes it anew"}
	}
	if h.LastSeq < s.lastSeq {
		return &Error{Mismatch, s.wrapError(fmt.Errorf("the stream ends at %d, but it was longer before", h.LastSeq)).Error(), ""}
	}
	s.lastSeq, s.floorSeq, s.epoch, s.floor, s.inOrder = h.LastSeq, max(h.FloorSeq, 1), hashOf(h.Epoch), nil, false
	if h.KeepSet {
		s.keep = h.Keep
	}
	return nil
}

// hashOf returns 0 only for the empty epoch.
func hashOf(epoch []byte) uint64 {
	if len(epoch) == 0 {
		return 0
	}
	return xxhash.Sum64(epoch) | 1
}

// finish appends the remaining messages.
func (s *stream) finish(ctx context.Context) error {
	if err := s.flush(ctx); err != nil {
		return err
	}
	return s.checkDoubt()
}

// end completes a conversation that gets members.
func (s *stream) end(ctx context.Context, end message) error {
	if err := s.finish(ctx); err != nil || s.deleted {
		return err
	}
	if err := s.markFinished(ctx); err != nil || s.cl == nil && !s.isNew {
		return err
	}
	st, err := s.readState(ctx)
	if err != nil {
		return err
	} else if s.lastSeq == 0 { // in a dry run, checkDeleted has not emptied it
		st = emptyState()
	}
	if err := s.setTitle(ctx, end, st); err != nil {
		return err
	}
	if err := s.setMembers(ctx, end, st); err != nil {
		return s.wrapError(err)
	}
	st.reach, s.ended = st.extended(reach{s.messageSeq, s.newestMs}), true
	return s.saveState(ctx, end, st)
}

// unconfirmedError returns the error of a flush that gives up. unknown is true if an append may still take effect.
func (s *stream) unconfirmedError(unknown bool) error {
	kind := Unconfirmed
	if unknown {
		kind = Ambiguous
	}
	return &Error{kind, s.where(s.pending[0]) + ": the append could not be confirmed", ""}
}

func (s *stream) where(m message) string { return describeStream(m.place(), s.tenant, s.name) }

// wrapError adds the conversation, the tenant and the line of the first pending message, if any, to an error.
func (s *stream) wrapError(err error) error {
	if len(s.pending) > 0 {
		return fmt.Errorf("%s: %w", s.where(s.pending[0]), err)
	}
	return fmt.Errorf("conversation %q of tenant %q: %w", s.name, s.tenant, err)
}
