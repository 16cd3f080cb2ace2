package mvcc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const seqBytes = 8 // length of the sequence number in a record's key

// plainSpan returns the span of replicated keys for plain keys in [start, end); an empty end includes all of the
// tenant's remaining plain keys.
func plainSpan(tenant proto.TenantID, start, end []byte) (from, to []byte) {
	from = keys.Plain(tenant, start)
	if len(end) == 0 {
		return from, keys.Replicated(tenant, keys.SpacePlain+1, nil)
	}
	return from, keys.Plain(tenant, end)
}

// mutatedKey returns the replicated key of a mutation: a plain key or, in a SetMembers, a key of the index.
func mutatedKey(tenant proto.TenantID, m *vipkvpb.Mutation, inIndex bool) []byte {
	if inIndex {
		return keys.Index(tenant, m.Key)
	}
	return keys.Plain(tenant, m.Key)
}

// streamName returns the name in a stream's prefix.
func streamName(prefix []byte) []byte {
	return unescapeName(prefix[keys.TenantLength+1 : len(prefix)-2])
}

// unescapeName is the inverse of keys.AppendStream, for a name without its terminator.
func unescapeName(escaped []byte) []byte {
	name := make([]byte, 0, len(escaped))
	for i := 0; i < len(escaped); i++ {
		if name = append(name, escaped[i]); escaped[i] == 0 {
			i++
		}
	}
	return name
}

// listSpan returns the span of replicated keys of the streams that a List selects.
func listSpan(tenant proto.TenantID, r *vipkvpb.ListRequest) (start, end []byte) {
	prefix := keys.StreamPrefix(tenant, r.Prefix)
	start = prefix[:len(prefix)-2] // without the terminator, so that longer names match
	end = bytes.Clone(start)
	for end[len(end)-1] == 0xFF {
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	if len(r.After) > 0 {
		if after := keys.StreamEnd(tenant, r.After); bytes.Compare(after, start) > 0 {
			start = after
		}
	}
	if len(r.End) > 0 {
		bound := keys.StreamPrefix(tenant, r.End)
		if bound = bound[:len(bound)-2]; bytes.Compare(bound, end) < 0 {
			end = bound
		}
	}
	return start, end
}

// streamEnd returns the end of a stream's keys: the prefix with its last byte 0x01 turned into 0x02.
func streamEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return end
}

// seqCeil returns the smallest sequence number with a record key at or after key. ok is false if all of the stream's
// record keys lie before key.
func seqCeil(prefix, key []byte) (seq uint64, ok bool) {
	base := append(bytes.Clone(prefix), keys.PartRecords)
	if !bytes.HasPrefix(key, base) {
		return 0, bytes.Compare(key, base) < 0
	}
	var b [seqBytes]byte
	n := copy(b[:], key[len(base):])
	seq = binary.BigEndian.Uint64(b[:])
	if n < len(key)-len(base) { // longer than any record key
		if seq == math.MaxUint64 {
			return 0, false
		}
		seq++
	}
	return seq, true
}

// splitStreamKey splits a replicated key of the stream space into the stream's prefix and the rest. ok is false if the
// key belongs to no stream.
func splitStreamKey(key []byte) (prefix, rest []byte, ok bool) {
	if len(key) <= keys.TenantLength || key[keys.TenantLength] != byte(keys.SpaceStreams) {
		return nil, nil, false
	}
	if end, ok := nameEnd(key, keys.TenantLength+1); ok {
		return key[:end], key[end:], true
	}
	return nil, nil, false
}

// nameEnd returns the index after the terminator of the encoded name (keys.AppendStream) that begins at key[from].
func nameEnd(key []byte, from int) (end int, ok bool) {
	for i := from; i+1 < len(key); i++ {
		if key[i] != 0 {
			continue
		}
		if key[i+1] == 0x01 {
			return i + 2, true
		}
		i++
	}
	return 0, false
}

// SplitPoint returns key if a range may be split there, and otherwise the end of the stream that contains key. Inside a
// stream, a range may be split only at an existing record that is not after the first open record (I5). The system
// tenant is never split, so SplitPoint returns nil for its keys. Nor is a user's list of joined streams, whose end it
// returns instead. The key of an annotation stands for that of the next record.
func SplitPoint(r storage.Reader, key []byte) ([]byte, error) {
	if len(key) < keys.TenantLength || keys.TenantOf(key) == proto.SystemTenant {
		return nil, nil
	}
	if list, ok := joinedSpan(key); ok && len(key) > len(list.lo) {
		return list.hi, nil
	}
	prefix, rest, ok := splitStreamKey(key)
	if !ok || len(rest) == 0 || rest[0] < keys.PartRecords {
		return bytes.Clone(key), nil
	}
	if inAnnotationSet(rest) { // they stay with their record (I16)
		key = streamKeys{prefix}.record(decodeSeq(rest[1:]) + 1)
		rest = key[len(prefix):]
	}
	if rest[0] != keys.PartRecords || len(rest) != 1+seqBytes {
		return streamEnd(prefix), nil
	}
	tenant := keys.TenantOf(key)
	// An IntentCutoff of 1 makes the lookups ignore all intents, which do not affect the split point.
	e := &eval{Env: &Env{Reader: r, Tenant: tenant, IntentCutoff: 1}}
	e.Start, e.End = keys.TenantSpan(tenant)
	at, err := e.splitPoint(streamKeys{prefix}, key, binary.BigEndian.Uint64(rest[1:]))
	if err := errors.Join(err, e.close()); err != nil {
		return nil, fmt.Errorf("look for a split key in a stream: %w", err)
	}
	return at, nil
}

// splitPoint is SplitPoint for the key of record seq. It returns key if the record exists and is not after the first
// open record. Otherwise it returns the end of the stream.
func (e *eval) splitPoint(s streamKeys, key []byte, seq uint64) ([]byte, error) {
	h, err := e.readHead(s)
	if err != nil {
		return nil, err
	}
	f, err := e.lookup(key, 0)
	if err != nil {
		return nil, err
	}
	if f.ts == 0 || h.version != 0 && seq > h.savedSeq+1 {
		return streamEnd(s.prefix), nil
	}
	if h.version == 0 {
		if precedes, err := e.precedesOpenRecords(s, seq); !precedes {
			return streamEnd(s.prefix), err
		}
	}
	return bytes.Clone(key), nil
}

var errForeignKey = errors.New("not a plain key of the tenant")

// plainUserKey is the inverse of keys.Plain. It aliases key.
func plainUserKey(tenant proto.TenantID, key []byte) ([]byte, error) {
	id, space, userKey, err := keys.ParseReplicated(key)
	if err != nil || id != tenant || space != keys.SpacePlain {
		return nil, errForeignKey
	}
	return userKey, nil
}
