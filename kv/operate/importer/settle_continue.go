package importer

import (
	"cmp"
	"context"
	"encoding/binary"
	"strconv"

	"github.com/vipkv/vipkv/kv/client"
)

// This file finds messages in their stream for Config.Continue.

// missingByID compares each pending message with the newest record that has its client id. It returns the messages
// that have no such record. Original times also reveal the messages whose records were truncated or erased.
func (s *stream) missingByID(ctx context.Context) (missing []message, err error) {
	if err := s.extendIndex(ctx); err != nil {
		return nil, err
	}
	for _, m := range s.pending {
		e, found, err := s.lookUp(s.indexKey(m.clientID, 0))
		if err == nil && !found && m.sender != "" {
			if e, found, err = s.lookUpErased(m); found {
				err = s.noteErased(m)
			}
		}
		truncated := m.timeMs != 0 && s.floorSeq > 1 && uint64(m.timeMs) < s.oldestMs
		if err == nil && !found && !truncated && len(missing) == 0 {
			truncated, err = s.wasTruncated(ctx, m)
		}
		switch {
		case err != nil:
		case found:
			taken := s.found.seq
			s.found.position, s.found.seq = m.position, e.seq
			if missing, err = s.dropErasedBefore(missing, taken); err == nil {
				err = s.compare(m, e)
			}
		case truncated:
			s.cannotVerify(m, s.floorSeq-1, "truncated")
		default:
			missing = append(missing, m)
		}
		if err != nil {
			return nil, err
		}
	}
	newest, found, err := s.lookUp(s.untimedKey(0))
	for _, m := range missing {
		if found && m.sender != "" && m.sentMs <= newest.timeMs {
			s.shared.warn(m, "the message is appended, but may be one that was erased; erase the conversation's erased users again")
		}
	}
	return missing, err
}

// lookUpErased looks for the record of a message among those whose sender was erased. Such a record has no client id, so
// its original time identifies it. Without one, it must follow the record of the previous message, or begin a stream that
// has no other records.
func (s *stream) lookUpErased(m message) (e indexEntry, found bool, err error) {
	for _, ms := range []int64{cmp.Or(m.timeMs, m.sentMs), m.verbatimMs} {
		if ms <= 0 {
			continue
		}
		if e, found, err = s.lookUp(s.indexKey("", ms)); err != nil || found {
			return e, found, err
		}
	}
	switch {
	case s.found.seq != 0 && s.found.position+1 == m.position:
		return s.erasedAt(s.found.seq+1, m)
	case m.position == 1:
		for seq := s.floorSeq; seq <= s.lastSeq; seq++ {
			if e, found, err = s.lookUp(s.untimedKey(seq)); err != nil || !found {
				return e, false, err
			}
		}
		return s.erasedAt(s.floorSeq, m)
	}
	return e, false, nil
}

// dropErasedBefore removes the missing messages that directly precede s.found, as far as erased records precede its record.
// The records up to taken belong to other messages.
func (s *stream) dropErasedBefore(missing []message, taken uint64) ([]message, error) {
	for back := uint64(1); len(missing) > 0 && taken+back < s.found.seq; back++ {
		m := missing[len(missing)-1]
		if m.position+back != s.found.position || m.sender == "" {
			break
		}
		e, found, err := s.erasedAt(s.found.seq-back, m)
		if err != nil || !found {
			return missing, err
		}
		if err := s.noteErased(m); err != nil {
			return nil, err
		}
		s.cannotVerify(m, e.seq, e.state.String())
		missing = missing[:len(missing)-1]
	}
	return missing, nil
}

// erasedAt takes the record seq for that of a message if it is erased, has no original time, and was not appended before the
// message was sent.
func (s *stream) erasedAt(seq uint64, m message) (e indexEntry, found bool, err error) {
	if e, found, err = s.lookUp(s.untimedKey(seq)); err != nil || !found || m.sentMs > e.timeMs {
		return e, false, err
	}
	s.shared.warn(m, "an erased record lies in the place of the message, which is therefore left out")
	return e, true, nil
}

// untimedKey returns the key in shared.index of an erased record without an original time. The number 0 stands for the
// newest of these. Their entries have the time of the append.
func (s *stream) untimedKey(seq uint64) digest { return s.indexKey("", -1-int64(seq)) }

// indexKey returns the key of a record in shared.index: its client id, or for an erased record its original time.
func (s *stream) indexKey(clientID string, timeMs int64) digest {
	return keyOf(s.tenant, s.name, clientID, strconv.FormatInt(timeMs, 10))
}

// extendIndex adds the records up to s.lastSeq to the index.
func (s *stream) extendIndex(ctx context.Context) error {
	after := max(s.indexed, s.floorSeq-1)
	if after >= s.lastSeq {
		return nil
	}
	for r, err := range s.cl.Records(ctx, s.name, client.ReadOptions{After: after, Before: s.lastSeq + 1, Limit: 10_000, MaxBytes: readPageBytes}) {
		if err != nil {
			return s.wrapError(err)
		}
		e := entryOf(r)
		if r.Seq == s.floorSeq {
			s.oldestMs = uint64(e.timeMs)
		}
		if s.firstSecond == 0 {
			s.firstSecond = importedSecond(r)
		}
		switch {
		case !isErased(r):
			err = s.remember(s.indexKey(r.ClientID, 0), e)
		case e.timeMs != 0:
			err = s.remember(s.indexKey("", e.timeMs), e)
		default:
			e.timeMs = r.AppendTime.UnixMilli()
			err = cmp.Or(s.remember(s.untimedKey(r.Seq), e), s.remember(s.untimedKey(0), e))
		}
		if err == nil && r.Sender != "" && !looksImported(r) {
			err = s.shared.put(&s.shared.liveSenders, keyOf(s.tenant, s.name, r.Sender))
		}
		if err != nil {
			return err
		}
	}
	s.indexed = s.lastSeq
	return nil
}

func (s *stream) remember(key digest, e indexEntry) error {
	le, state := binary.LittleEndian, uint64(e.state)<<1
	if e.hasSender {
		state |= 1
	}
	return s.shared.put(&s.shared.index, key, e.seq, le.Uint64(e.body[:]), le.Uint64(e.body[8:]), state, uint64(e.timeMs))
}

func (s *stream) lookUp(key digest) (e indexEntry, found bool, err error) {
	var words [5]uint64
	found, err = s.shared.get(&s.shared.index, key, words[:])
	e = indexEntry{seq: words[0], state: client.RecordState(words[3] >> 1), hasSender: words[3]&1 != 0, timeMs: int64(words[4])}
	binary.LittleEndian.PutUint64(e.body[:], words[1])
	binary.LittleEndian.PutUint64(e.body[8:], words[2])
	return e, found, err
}
