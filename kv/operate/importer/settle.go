package importer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

// digest stands for a client id or a body.
type digest [16]byte

func digestOf(b []byte) digest {
	sum := sha256.Sum256(b)
	return digest(sum[:len(digest{})])
}

// indexEntry is what a comparison needs of a record, besides its client id.
type indexEntry struct {
	seq   uint64
	body  digest
	state client.RecordState
}

func entryOf(r client.Record) indexEntry { return indexEntry{r.Seq, digestOf(r.Body), r.State} }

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
	return nil
}

// seqOf returns the number of the record that belongs to a message's position.
func (s *stream) seqOf(m message) uint64 { return m.position + s.offset }

// align looks for s.offset. A floor above 1 can mean that the first messages were truncated, that the stream follows a
// deleted one, or both. The first readable record tells: it belongs to the message with its client id.
func (s *stream) align(ctx context.Context) error {
	if s.aligned || s.pending[0].position >= s.floorSeq || s.floorSeq > s.lastSeq {
		return nil
	}
	if s.floorID == nil {
		page, err := s.cl.Read(ctx, s.name, client.ReadOptions{After: s.floorSeq - 1, Limit: 1})
		if err != nil || len(page.Records) == 0 {
			return s.wrapError(cmp.Or(err, errors.New("the stream was truncated during the import")))
		}
		s.floorID = &page.Records[0].ClientID
	}
	for _, m := range s.pending {
		if m.clientID == *s.floorID && m.position <= s.floorSeq {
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
	page := client.ReadOptions{After: s.seqOf(rest[0]) - 1, Before: last + 1, Limit: len(rest)}
	for r, err := range s.cl.Records(ctx, s.name, page) {
		if err != nil {
			return nil, s.wrapError(err)
		}
		m := rest[0]
		if r.Seq != s.seqOf(m) {
			break
		}
		if r.ClientID != m.clientID {
			return nil, s.mismatch(m, r.Seq, fmt.Sprintf("the file has client id %q, the stream %q", m.clientID, r.ClientID),
				"if the file continues the conversations, add --continue; otherwise the stream was not imported from this file")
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

// missingByID compares each pending message with the newest record that has its client id. It returns the messages
// that have no such record.
func (s *stream) missingByID(ctx context.Context) (missing []message, err error) {
	if after := max(s.indexed, s.floorSeq-1); after < s.lastSeq {
		if s.index == nil {
			s.index = make(map[digest]indexEntry)
		}
		for r, err := range s.cl.Records(ctx, s.name, client.ReadOptions{After: after, Before: s.lastSeq + 1, Limit: 10_000}) {
			if err != nil {
				return nil, s.wrapError(err)
			}
			s.index[digestOf([]byte(r.ClientID))] = entryOf(r)
		}
		s.indexed = s.lastSeq
	}
	for _, m := range s.pending {
		if e, ok := s.index[digestOf([]byte(m.clientID))]; !ok {
			missing = append(missing, m)
		} else if err := s.compare(m, e); err != nil {
			return nil, err
		}
	}
	return missing, nil
}

// compare checks a message against the record that has its client id (I1).
func (s *stream) compare(m message, e indexEntry) error {
	switch {
	case e.state != client.RecordAppended:
		s.cannotVerify(m, e.seq, e.state.String())
	case e.body == digestOf(m.body), m.verbatim != nil && e.body == digestOf(m.verbatim):
		s.verified = true
	default:
		return s.mismatch(m, e.seq, fmt.Sprintf("the stream has client id %q with another body", m.clientID),
			"a new message needs a client id that its conversation has not used; vipkv stream read shows the record")
	}
	return nil
}

// cannotVerify notes that a message may be the record seq, which has lost its body in the way given.
func (s *stream) cannotVerify(m message, seq uint64, way string) {
	if s.unverified++; s.doubt != nil {
		return
	}
	hint := "if it was imported before, add --assume-imported"
	if way == "truncated" {
		hint = "if the file has new messages only, add --continue; " + hint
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
