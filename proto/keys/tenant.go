package keys

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/vipkv/vipkv/proto"
)

// A replicated key consists of the tenant's id (4 bytes, big endian), a Space byte, and the key that the tenant chose.
// Its routing form is the same key without the tenant's id.

// Space separates the kinds of data that a tenant stores.
type Space byte

// The spaces, in key order.
const (
	SpaceInternal Space = 'i' // not for clients
	SpacePlain    Space = 'k' // keys of the KV service, stored as the user gave them
	SpaceStreams  Space = 's' // streams, with their names encoded by AppendStream
)

// TenantLength is the length of a tenant's id in a replicated key.
const TenantLength = 4

// MaxTenant is the largest id of a tenant. MaxTenant+1 is never used as an id, so that it can serve as the end key of
// the last tenant's span.
const MaxTenant proto.TenantID = math.MaxUint32 - 1

// InternalTenant holds what the cluster records about itself. It has no name and no credentials.
const InternalTenant = MaxTenant

// A stream is an append-only sequence of records. In each of its keys, the byte after the stream's name says which part
// of the stream the key belongs to.
const (
	PartRecords = 'm' // a record; its sequence number follows, 8 bytes big endian
	PartTail    = 'z' // the tail: the stream's metadata, which sorts after the records
)

// TenantPrefix returns the common prefix of all replicated keys of a tenant.
func TenantPrefix(tenant proto.TenantID) []byte {
	return binary.BigEndian.AppendUint32(make([]byte, 0, TenantLength), uint32(tenant))
}

// TenantOf returns the tenant of a replicated key. key may also be the bound of a span, which can be shorter than a
// tenant id. TenantOf pads such a key with zero bytes.
func TenantOf(key []byte) proto.TenantID {
	var id [TenantLength]byte
	copy(id[:], key)
	return proto.TenantID(binary.BigEndian.Uint32(id[:]))
}

// TenantSpan returns the bounds [start, end) of all replicated keys of a tenant. For MaxTenant+1, end is nil.
func TenantSpan(tenant proto.TenantID) (start, end []byte) {
	if tenant > MaxTenant {
		return TenantPrefix(tenant), nil
	}
	return TenantPrefix(tenant), TenantPrefix(tenant + 1)
}

// Replicated returns the replicated key of a user's key in a space.
func Replicated(tenant proto.TenantID, space Space, userKey []byte) []byte {
	k := make([]byte, 0, TenantLength+1+len(userKey)+1)
	k = binary.BigEndian.AppendUint32(k, uint32(tenant))
	return append(append(k, byte(space)), userKey...)
}

// Plain returns the replicated key of a key of the KV service.
func Plain(tenant proto.TenantID, key []byte) []byte { return Replicated(tenant, SpacePlain, key) }

// ParseReplicated is the inverse of Replicated. userKey aliases key.
func ParseReplicated(key []byte) (tenant proto.TenantID, space Space, userKey []byte, err error) {
	if len(key) <= TenantLength {
		return 0, 0, nil, fmt.Errorf("not a replicated key: %d bytes", len(key))
	}
	space = Space(key[TenantLength])
	if space != SpacePlain && space != SpaceStreams && space != SpaceInternal {
		return 0, 0, nil, fmt.Errorf("not a replicated key: space %#x", byte(space))
	}
	return proto.TenantID(binary.BigEndian.Uint32(key)), space, key[TenantLength+1:], nil
}

// AppendStream appends the encoded name of a stream: each zero byte becomes 0x00 0xFF, and 0x00 0x01 marks the end.
// This ensures that no encoded name is a prefix of another.
func AppendStream[S string | []byte](k []byte, name S) []byte {
	for i := range len(name) {
		k = append(k, name[i])
		if name[i] == 0 {
			k = append(k, 0xFF)
		}
	}
	return append(k, 0x00, 0x01)
}

// StreamPrefix returns the common prefix of all replicated keys of a stream.
func StreamPrefix(tenant proto.TenantID, name []byte) []byte {
	return AppendStreamPrefix(make([]byte, 0, TenantLength+1+len(name)+16), tenant, name)
}

// AppendStreamPrefix appends the result of StreamPrefix to k.
func AppendStreamPrefix(k []byte, tenant proto.TenantID, name []byte) []byte {
	return AppendStream(append(binary.BigEndian.AppendUint32(k, uint32(tenant)), byte(SpaceStreams)), name)
}

// StreamPrefixOverhead is what StreamPrefix adds to a name without zero bytes.
const StreamPrefixOverhead = TenantLength + 3

// StreamRecord returns the replicated key of a record. The records of a stream sort by sequence number, and before the
// stream's tail.
func StreamRecord(tenant proto.TenantID, name []byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(StreamPrefix(tenant, name), PartRecords), seq)
}

// StreamTail returns the first key of a stream's tail (see PartTail). Append and Head requests are sent to the range
// that holds this key.
func StreamTail(tenant proto.TenantID, name []byte) []byte {
	return append(StreamPrefix(tenant, name), PartTail)
}

// RowHead follows PartTail in the key of a stream's head.
const RowHead = 'h'

// StreamHead returns the key of a stream's head. The head holds the stream's current state, such as the last sequence
// number. Despite its name, the head is stored in the tail, next to the ids of recent records. Commands and
// transactions lock this key to get exclusive access to the stream.
func StreamHead(tenant proto.TenantID, name []byte) []byte {
	return append(StreamPrefix(tenant, name), PartTail, RowHead)
}

// StreamEnd returns the first possible key after all keys of a stream.
func StreamEnd(tenant proto.TenantID, name []byte) []byte {
	end := StreamPrefix(tenant, name)
	end[len(end)-1]++
	return end
}

// Routing returns the routing form of a replicated key. It aliases the key.
func Routing(key []byte) []byte { return key[TenantLength:] }

// FromRouting is the inverse of Routing.
func FromRouting(tenant proto.TenantID, routing []byte) []byte {
	return append(TenantPrefix(tenant), routing...)
}

// Clip intersects the span [start, end) of replicated keys with the tenant's keys. An empty end means that the span is
// unbounded. ok is false if the intersection is empty.
//
// The result [from, to) is in routing form. from is empty if the span starts at or before the tenant's first key. to is
// empty if the span extends past the tenant's last key.
func Clip(tenant proto.TenantID, start, end []byte) (from, to []byte, ok bool) {
	lower, upper := TenantSpan(tenant)
	if len(upper) > 0 && bytes.Compare(start, upper) >= 0 ||
		len(end) > 0 && (bytes.Compare(end, lower) <= 0 || bytes.Compare(start, end) >= 0) {
		return nil, nil, false
	}
	if bytes.Compare(start, lower) > 0 {
		if !bytes.HasPrefix(start, lower) {
			// start has fewer bytes than a tenant's id, and lies after all keys of the tenant.
			return nil, nil, false
		}
		from = bytes.Clone(start[TenantLength:])
	}
	if bytes.HasPrefix(end, lower) {
		to = bytes.Clone(end[TenantLength:])
	}
	return from, to, true
}
