package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/wait"
)

// Limits for appending one batch.
const (
	importBatchBytes  = 256 << 10
	importAttemptsMax = 5 // attempts per batch that may end in a conflict or an unknown outcome
)

// importStream imports one conversation into its stream. The position of a message is its number within the
// conversation, from 1. The message at position p becomes record p of the stream.
//
// Messages that an earlier import has appended are skipped. As a spot check, the client ids of the stream's first and
// last records are compared with the file. The remaining messages are appended on condition that no other client has
// appended to the stream meanwhile. Only one worker uses an importStream.
type importStream struct {
	tenant string
	name   string
	cl     *client.Client
	batch  int // records per Append

	headRead  bool              // true once readHead has succeeded
	position  uint64            // position of the last message passed to add
	lastSeq   uint64            // number of the stream's last known record
	clientIDs map[uint64]string // client ids of the records chosen for the spot check, by position
	lastID    string            // client id of the last message passed to add

	pending      []importMessage // messages not yet appended; the first has position lastSeq+1
	pendingBytes int             // total size of the bodies in pending

	appended   uint64 // messages that this import has appended
	duplicates uint64 // messages that the stream already had
}

// done returns the number of messages that are known to be in the stream.
func (s *importStream) done() uint64 { return s.appended + s.duplicates }

// add processes the next message of the file. It appends the pending messages when a batch is full.
func (s *importStream) add(ctx context.Context, m importMessage) error {
	if !s.headRead {
		if err := s.readHead(ctx); err != nil {
			return err
		}
		s.headRead = true
	}
	// If m does not fit into the batch, flush now. The flush may advance s.lastSeq past m, so it must come before the
	// comparison below.
	if len(s.pending) > 0 && s.pendingBytes+len(m.body) > importBatchBytes {
		if err := s.flush(ctx); err != nil {
			return err
		}
	}
	s.position++
	s.lastID = m.clientID
	if s.position <= s.lastSeq {
		if err := s.checkClientID(s.position, m.clientID); err != nil {
			return err
		}
		s.duplicates++
		return nil
	}
	for _, p := range s.pending {
		if p.clientID == m.clientID {
			return s.repeatedIDError(m, fmt.Sprintf("line %d", p.line))
		}
	}
	s.pending = append(s.pending, m)
	s.pendingBytes += len(m.body)
	if len(s.pending) >= s.batch {
		return s.flush(ctx)
	}
	return nil
}

// flush appends the pending messages. If the stream has changed, or the outcome of an append is unknown, flush
// compares the messages with the stream and appends only those that are missing.
func (s *importStream) flush(ctx context.Context) error {
	outcomeUnknown := false // true once an append has had an unknown outcome
	for attempts := 0; len(s.pending) > 0; attempts++ {
		if attempts == importAttemptsMax {
			return s.unconfirmedError(outcomeUnknown)
		}
		records := make([]client.Record, len(s.pending))
		for i, m := range s.pending {
			records[i] = client.Record{ClientID: m.clientID, Body: m.body}
		}
		expectedSeq := s.lastSeq
		reply, err := s.cl.Append(ctx, s.name, records, client.AppendOptions{ExpectLastSeq: &expectedSeq})
		var conflict *rpcerr.StreamConflictError
		var ambiguous *rpcerr.AmbiguousError
		var full *rpcerr.TailFullError
		switch {
		case errors.As(err, &full): // the stream cannot take more records yet
			if err := (wait.Real{}).Sleep(ctx, max(rpcerr.PauseOf(full), time.Second)); err != nil {
				return s.wrapError(err)
			}
			attempts-- // this attempt does not count towards importAttemptsMax
			continue
		case err == nil:
			if reply.Duplicate && reply.LastSeq <= s.lastSeq {
				return s.repeatedIDError(s.pending[0], fmt.Sprintf("position %d", reply.FirstSeq))
			}
			if want := s.lastSeq + uint64(len(records)); reply.LastSeq != want {
				return s.mismatch(want, fmt.Sprintf("the append ended at %d", reply.LastSeq))
			}
			s.lastSeq = reply.LastSeq
			s.removePending(uint64(len(records)), true)
			return nil
		case errors.As(err, &ambiguous) && ctx.Err() == nil:
			outcomeUnknown = true
		case !errors.As(err, &conflict):
			return s.wrapError(err)
		}
		if err := s.readHead(ctx); err != nil {
			return err
		}
		if s.lastSeq == expectedSeq && conflict != nil {
			return s.wrapError(err) // no other client has appended, so a retry would conflict again
		}
		if err := s.dropExisting(expectedSeq, outcomeUnknown); err != nil {
			return err
		}
	}
	return nil
}

// unconfirmedError returns the error of a flush that gives up. unknown is true if an append may still take effect.
func (s *importStream) unconfirmedError(unknown bool) error {
	code := exitUnavailable
	if unknown {
		code = exitAmbiguous
	}
	return failf(code, "run the import again: it continues where it stopped",
		"line %d: conversation %q of tenant %q: the append could not be confirmed",
		s.pending[0].line, s.name, s.tenant)
}

// readHead sets s.lastSeq to the number of the stream's last record. For the spot check, it replaces s.clientIDs with
// the client ids of two records: the one after the previous s.lastSeq, and the last one.
func (s *importStream) readHead(ctx context.Context) error {
	h, err := s.cl.Head(ctx, s.name)
	if err != nil {
		return s.wrapError(err)
	}
	before := s.lastSeq
	if h.LastSeq < before {
		return s.mismatch(before, fmt.Sprintf("the stream ends at %d, but it was longer before", h.LastSeq))
	}
	s.lastSeq = h.LastSeq
	s.clientIDs = make(map[uint64]string, 2)
	for _, seq := range []uint64{before + 1, h.LastSeq} {
		if seq > h.LastSeq || seq < h.FloorSeq || s.clientIDs[seq] != "" {
			continue // the record does not exist yet, was truncated, or was read already
		}
		if err := s.readClientID(ctx, seq); err != nil {
			return err
		}
	}
	return nil
}

// readClientID reads the client id of one record into clientIDs.
func (s *importStream) readClientID(ctx context.Context, seq uint64) error {
	page, err := s.cl.Read(ctx, s.name, client.ReadOptions{After: seq - 1, Limit: 1})
	if err != nil {
		return s.wrapError(err)
	}
	if len(page.Records) == 0 || page.Records[0].Seq != seq {
		return s.mismatch(seq, "the record cannot be read")
	}
	s.clientIDs[seq] = page.Records[0].ClientID
	if s.clientIDs[seq] == "" {
		return s.mismatch(seq, "the record has no client id")
	}
	return nil
}

// checkClientID verifies that the file's message at a position has the same client id as the stream's record there. It
// checks only positions that are in s.clientIDs.
func (s *importStream) checkClientID(position uint64, clientID string) error {
	if want := s.clientIDs[position]; want != "" && want != clientID {
		return s.mismatch(position, fmt.Sprintf("the file has client id %q, the stream %q", clientID, want))
	}
	return nil
}

// dropExisting removes the pending messages that readHead has found in the stream, after checking them against
// s.clientIDs. previousSeq is the value of s.lastSeq before readHead. appendedByUs is true if this import may have
// appended the messages.
func (s *importStream) dropExisting(previousSeq uint64, appendedByUs bool) error {
	for i, m := range s.pending {
		if p := previousSeq + uint64(i) + 1; p <= s.lastSeq {
			if err := s.checkClientID(p, m.clientID); err != nil {
				return err
			}
		}
	}
	s.removePending(s.lastSeq-previousSeq, appendedByUs)
	return nil
}

// removePending removes the first n pending messages, or all if there are fewer. It counts them as appended if
// appendedByUs is true, and as duplicates otherwise.
func (s *importStream) removePending(n uint64, appendedByUs bool) {
	n = min(n, uint64(len(s.pending)))
	if appendedByUs {
		s.appended += n
	} else {
		s.duplicates += n
	}
	for _, m := range s.pending[:n] {
		s.pendingBytes -= len(m.body)
	}
	rest := copy(s.pending, s.pending[n:])
	clear(s.pending[rest:])
	s.pending = s.pending[:rest]
}

// finish appends the remaining messages. If the stream has more records than the conversation has messages, finish
// also compares the client id of the last message with that of the record at the same position.
func (s *importStream) finish(ctx context.Context) error {
	if err := s.flush(ctx); err != nil {
		return err
	}
	if s.position == 0 || s.position >= s.lastSeq || s.clientIDs[s.position] != "" {
		return nil
	}
	h, err := s.cl.Head(ctx, s.name)
	if err != nil {
		return s.wrapError(err)
	}
	if s.position < h.FloorSeq {
		return nil
	}
	if err := s.readClientID(ctx, s.position); err != nil {
		return err
	}
	return s.checkClientID(s.position, s.lastID)
}

// mismatch returns the error for a stream that does not match the file at the given position.
func (s *importStream) mismatch(position uint64, reason string) error {
	return failf(exitConflict, "the stream was not written by an import of this file, or the file has changed",
		"conversation %q of tenant %q, position %d: %s", s.name, s.tenant, position, reason)
}

// repeatedIDError returns the error for a message that repeats the client id of an earlier message in its conversation.
// firstUse locates the earlier message, for example "line 7".
func (s *importStream) repeatedIDError(m importMessage, firstUse string) error {
	return failf(exitUsage, "give each message of a conversation a different client id",
		"line %d: conversation %q of tenant %q: client id %q was already used at %s",
		m.line, s.name, s.tenant, m.clientID, firstUse)
}

// wrapError adds the conversation, the tenant and the line of the first pending message, if any, to an error.
func (s *importStream) wrapError(err error) error {
	if len(s.pending) > 0 {
		return fmt.Errorf("line %d: conversation %q of tenant %q: %w", s.pending[0].line, s.name, s.tenant, err)
	}
	return fmt.Errorf("conversation %q of tenant %q: %w", s.name, s.tenant, err)
}
