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
	importBatchBytes = 256 << 10
	resyncsMax       = 5 // attempts per batch that may end in a conflict or an unknown outcome
)

// importStream imports one conversation. Message number p of the conversation (its position) becomes record p of the
// stream. Messages that are already in the stream are skipped. As a spot check, the client ids of the first and the
// last of these records are compared with the file. The remaining messages are appended on condition that no other
// client has appended to the stream meanwhile. Only one worker uses an importStream.
type importStream struct {
	tenant string
	name   string
	cl     *client.Client
	batch  int // records per Append

	headRead  bool              // true once the stream's head has been read
	position  uint64            // messages of the file seen so far
	lastSeq   uint64            // number of the stream's last known record
	clientIDs map[uint64]string // client ids of some records in the stream, by position
	lastID    string            // client id of the last message seen in the file

	pending      []importMessage // messages from position lastSeq+1 on
	pendingBytes int

	appended   uint64 // messages that this import has appended
	duplicates uint64 // messages that the stream already had
}

// add processes the next message of the file. It appends the pending messages when a batch is full.
func (s *importStream) add(ctx context.Context, m importMessage) error {
	if !s.headRead {
		if err := s.readHead(ctx); err != nil {
			return err
		}
		s.headRead = true
	}
	// Flush first: a flush may find that the stream already has this message.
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
	unknown := false // true once an append has had an unknown outcome
	for resyncs := 0; len(s.pending) > 0; resyncs++ {
		if resyncs == resyncsMax {
			return s.unconfirmedError(unknown)
		}
		records := make([]client.Record, len(s.pending))
		for i, m := range s.pending {
			records[i] = client.Record{ClientID: m.clientID, Body: m.body}
		}
		lastSeq := s.lastSeq
		done, err := s.cl.Append(ctx, s.name, records, client.AppendOptions{ExpectLastSeq: &lastSeq})
		var conflict *rpcerr.StreamConflictError
		var ambiguous *rpcerr.AmbiguousError
		var full *rpcerr.TailFullError
		switch {
		case errors.As(err, &full):
			if err := (wait.Real{}).Sleep(ctx, max(rpcerr.PauseOf(full), time.Second)); err != nil {
				return s.wrapError(err)
			}
			resyncs--
			continue
		case err == nil:
			if done.Duplicate && done.LastSeq <= s.lastSeq {
				return s.repeatedIDError(s.pending[0], fmt.Sprintf("position %d", done.FirstSeq))
			}
			if want := s.lastSeq + uint64(len(records)); done.LastSeq != want {
				return s.mismatch(want, fmt.Sprintf("the append ended at %d", done.LastSeq))
			}
			s.removePending(done.LastSeq, true)
			return nil
		case errors.As(err, &ambiguous) && ctx.Err() == nil:
			unknown = true
		case !errors.As(err, &conflict):
			return s.wrapError(err)
		}
		if err := s.readHead(ctx); err != nil {
			return err
		}
		if s.lastSeq == lastSeq && conflict != nil {
			return s.wrapError(err) // the stream has not changed, so the conflict has another reason
		}
		if err := s.dropExisting(lastSeq, unknown); err != nil {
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

// readHead updates s.lastSeq from the stream's head. It also reads the client ids of the first record after the old
// s.lastSeq, and of the stream's last record.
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
			continue // not there, or truncated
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
// s.clientIDs. The parameter from is the value of s.lastSeq before readHead. The flag ours is true if this import may
// have appended the messages.
func (s *importStream) dropExisting(from uint64, ours bool) error {
	for i, m := range s.pending {
		if p := from + uint64(i) + 1; p <= s.lastSeq {
			if err := s.checkClientID(p, m.clientID); err != nil {
				return err
			}
		}
	}
	to := s.lastSeq
	s.lastSeq = from
	s.removePending(to, ours)
	return nil
}

// removePending advances s.lastSeq to the given record number and removes the pending messages up to there. It counts
// them as appended if the flag ours is set, and as duplicates otherwise.
func (s *importStream) removePending(to uint64, ours bool) {
	n := min(to-s.lastSeq, uint64(len(s.pending)))
	if ours {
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
	s.lastSeq = to
}

// finish appends the remaining messages. If the stream is longer than the file, finish checks that the file's last
// message is the record at its position.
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

// repeatedIDError returns the error for a message with the same client id as another message of its conversation. The
// parameter other says where that message is.
func (s *importStream) repeatedIDError(m importMessage, other string) error {
	return failf(exitUsage, "give each message of a conversation a different client id",
		"line %d: conversation %q of tenant %q: client id %q was already used at %s",
		m.line, s.name, s.tenant, m.clientID, other)
}

func (s *importStream) wrapError(err error) error {
	if len(s.pending) > 0 {
		return fmt.Errorf("line %d: conversation %q of tenant %q: %w", s.pending[0].line, s.name, s.tenant, err)
	}
	return fmt.Errorf("conversation %q of tenant %q: %w", s.name, s.tenant, err)
}
