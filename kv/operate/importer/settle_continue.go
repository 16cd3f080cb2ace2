package importer

import (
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
		if err == nil && !found && m.timeMs != 0 && m.sender != "" {
			if e, found, err = s.lookUp(s.indexKey("", m.timeMs)); found {
				s.noteErased(m)
			}
		}
		switch {
		case err != nil:
		case found:
			err = s.compare(m, e)
		case m.timeMs != 0 && s.floorSeq > 1 && uint64(m.timeMs) < s.oldestMs:
			s.cannotVerify(m, s.floorSeq-1, "truncated")
		default:
			missing = append(missing, m)
		}
		if err != nil {
			return nil, err
		}
	}
	return missing, nil
}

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
		e, key := entryOf(r), s.indexKey(r.ClientID, 0)
		if r.Seq == s.floorSeq {
			s.oldestMs = uint64(e.timeMs)
		}
		if isErased(r) {
			key = s.indexKey("", e.timeMs)
		}
		le := binary.LittleEndian
		err := s.shared.put(&s.shared.index, key, e.seq, le.Uint64(e.body[:]), le.Uint64(e.body[8:]), uint64(e.state), uint64(e.timeMs))
		if err != nil {
			return err
		}
	}
	s.indexed = s.lastSeq
	return nil
}

func (s *stream) lookUp(key digest) (e indexEntry, found bool, err error) {
	var words [5]uint64
	found, err = s.shared.get(&s.shared.index, key, words[:])
	e = indexEntry{seq: words[0], state: client.RecordState(words[3]), timeMs: int64(words[4])}
	binary.LittleEndian.PutUint64(e.body[:], words[1])
	binary.LittleEndian.PutUint64(e.body[8:], words[2])
	return e, found, err
}
