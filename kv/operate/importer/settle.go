package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

const (
	readPageBytes = 256 << 10 // each worker may hold a page of records
	assumeHint    = "if it was imported before, add --assume-imported"
)

// indexEntry is what a comparison needs of a record, besides its client id.
type indexEntry struct {
	seq       uint64
	body      digest
	state     client.RecordState
	timeMs    int64 // its original time, or 0
	hasSender bool
}

func entryOf(r client.Record) indexEntry {
	e := indexEntry{seq: r.Seq, body: digestOf(r.Body), state: r.State, hasSender: r.Sender != ""}
	if !r.OriginalTime.IsZero() {
		e.timeMs = r.OriginalTime.UnixMilli()
	}
	return e
}

// isErased reports whether a record may have lost its client id in the erasure of its sender.
func isErased(r client.Record) bool { return r.State == client.RecordRedacted && r.ClientID == "" }

// settle removes the pending messages that the stream has. It fails if the stream contradicts a message. ours is true
// if this import may have appended the messages.
func (s *stream) settle(ctx context.Context, ours bool) (err error) {
	if s.cl == nil || len(s.pending) == 0 {
		return nil
	}
	var missing []message
	if s.cfg.Continue {
		missing, err = s.missingByID(ctx)
	} else {
		missing, err = s.missingByPosition(ctx)
	}
	if err != nil {
		return err
	}
	if s.cfg.MakeIDs && !ours && !s.pending[0].mayChange { // the messages of Slack and Telegram keep their own ids
		if err := s.noteSeams(missing); err != nil {
			return err
		}
	}
	found := s.takePending() - uint64(len(missing))
	if ours {
		s.appended += found
	} else {
		s.duplicates += found
	}
	for _, m := range missing {
		s.pendingBytes += len(m.body)
	}
	if len(missing) > 0 { // an empty slice would keep the bodies in memory
		s.pending = missing
	}
	if err := s.clean(ctx); err != nil {
		return err
	}
	return s.storeReactions(ctx)
}

// seqOf returns the number of the record that belongs to a message's position.
func (s *stream) seqOf(m message) uint64 { return m.position + s.offset }

// align looks for s.offset. A floor above 1 can mean that the first messages were truncated, that the stream follows a
// deleted one, or both. The first readable record tells: it belongs to the message with its client id.
func (s *stream) align(ctx context.Context) error {
	if s.aligned || s.pending[0].position >= s.floorSeq || s.floorSeq > s.lastSeq {
		return nil
	}
	if s.floor == nil {
		page, err := s.cl.Read(ctx, s.name, client.ReadOptions{After: s.floorSeq - 1, Limit: 1})
		if err != nil || len(page.Records) == 0 {
			return s.wrapError(cmp.Or(err, errors.New("the stream was truncated during the import")))
		}
		s.floor = &page.Records[0]
		s.floor.Body = nil
	}
	for _, m := range s.pending {
		// An erased record has only its time left.
		same := m.clientID == s.floor.ClientID || isErased(*s.floor) && m.timeMs != 0 && m.timeMs == entryOf(*s.floor).timeMs && !s.aligned
		if same && m.position <= s.floorSeq {
			s.offset, s.aligned = s.floorSeq-m.position, true
		}
	}
	return nil
}

// missingByPosition compares each pending message with the record at the message's position. It returns the messages
// that lie beyond the end of the stream.
func (s *stream) missingByPosition(ctx context.Context) ([]message, error) {
	if err := s.align(ctx); err != nil {
		return nil, err
	}
	rest := s.pending
	for ; len(rest) > 0 && s.seqOf(rest[0]) < s.floorSeq; rest = rest[1:] {
		s.cannotVerify(rest[0], s.seqOf(rest[0]), "truncated")
	}
	if len(rest) == 0 || s.seqOf(rest[0]) > s.lastSeq {
		return rest, nil
	}
	last := min(s.seqOf(rest[len(rest)-1]), s.lastSeq)
	page := client.ReadOptions{After: s.seqOf(rest[0]) - 1, Before: last + 1, Limit: len(rest), MaxBytes: readPageBytes}
	for r, err := range s.cl.Records(ctx, s.name, page) {
		if err != nil {
			return nil, s.wrapError(err)
		}
		m := rest[0]
		if r.Seq != s.seqOf(m) {
			break
		}
		if m.sender != "" && isErased(r) {
			if err := s.noteErased(m); err != nil {
				return nil, err
			}
		} else if r.ClientID != m.clientID {
			hint := "if the file continues the conversations, add --continue"
			if s.cfg.MakeIDs {
				hint += "; " + JoinHint
			}
			return nil, s.mismatch(m, r.Seq, fmt.Sprintf("the file has client id %q, the stream %q", m.clientID, r.ClientID),
				hint+"; otherwise the stream was not imported from this file")
		}
		if err := s.compare(m, entryOf(r)); err != nil {
			return nil, err
		}
		if rest = rest[1:]; r.Seq == last {
			return rest, nil
		}
	}
	return nil, s.mismatch(rest[0], s.seqOf(rest[0]), "the record cannot be read", "")
}

// compare checks a message against the record that has its client id (I1).
func (s *stream) compare(m message, e indexEntry) error {
	switch s.noteRecords(e.seq, e.seq); {
	case e.state != client.RecordAppended && !m.hasBody(e.body): // a cleaned record has the body
		s.cannotVerify(m, e.seq, e.state.String())
	case m.hasBody(e.body):
		if m.sender != "" && !e.hasSender {
			s.shared.warn(m, "the message was imported before without its sender, and stays so; "+notErasable)
		}
		if m.outdated != nil && e.body != digestOf(m.body) {
			s.noteOutdated(m, e.seq)
		}
		if s.verified = true; m.timeMs != 0 && e.timeMs == 0 {
			s.shared.warn(m, "the message was imported before without its original time, and stays so")
		}
	case m.mayChange && m.timeMs != 0 && m.timeMs == e.timeMs:
		s.verified = true
		s.shared.warn(m, "the message has changed since it was imported; its record stays as it is")
	case s.cfg.MakeIDs && !m.mayChange:
		return s.mismatch(m, e.seq, "the stream has a message with the same time and author, but another body",
			JoinHint+"; "+rejoinHint+"; otherwise the message has changed, and vipkv stream read shows its record")
	default:
		return s.mismatch(m, e.seq, fmt.Sprintf("the stream has client id %q with another body", m.clientID),
			"a new message needs a client id that its conversation has not used; vipkv stream read shows the record")
	}
	if e.state != client.RecordRedacted { // an erased record may be that of another message
		s.noteReacted(m, e.seq)
	}
	return s.noteRoot(m, e.seq)
}

// cannotVerify notes that a message may be the record seq, which has lost its body in the way given.
func (s *stream) cannotVerify(m message, seq uint64, way string) {
	s.noteRecords(seq, seq)
	if s.unverified++; s.doubt != nil {
		return
	}
	hint := assumeHint
	if s.doubtLine = m.line; way == "truncated" && !s.cfg.Continue {
		hint = "if the file has new messages only, add --continue; " + hint
	} else if way == "truncated" && (m.timeMs == 0 || s.oldestMs == 0) { // an original time would not fit before the records
		hint += "; if it is new, add --reimport-deleted"
	}
	s.doubt = s.mismatch(m, seq, "the record was "+way+", so it is unknown whether it was this message", hint)
}

// checkDoubt fails if messages could not be verified, and no other message shows that the stream comes from this file.
func (s *stream) checkDoubt() error {
	if s.verified || s.cfg.AssumeImported {
		return nil
	}
	return s.doubt
}

// mismatch returns the error for a record that contradicts a message.
func (s *stream) mismatch(m message, seq uint64, reason, hint string) error {
	return &Error{Mismatch, fmt.Sprintf("%s, position %d: %s", s.where(m), seq, reason), hint}
}
