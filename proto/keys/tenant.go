package keys

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/vipkv/vipkv/proto"
)

// A replicated key is the tenant's id (4 bytes, big endian), the space, and the tenant's own key in that space. Without
// the tenant's id it is in routing form, which clients see.

// Space is a part of a tenant's keys.
type Space byte

// The spaces, in key order.
const (
	SpaceInternal Space = 'i' // not for clients
	SpacePlain    Space = 'k' // keys of KV, as they are
	SpaceStreams  Space = 's' // streams: AppendStream
)

// TenantLength is the length of a tenant's id in a replicated key.
const TenantLength = 4

// MaxTenant is the largest id of a tenant. The number after it is never an id, so that each tenant's span has an end
// key.
const MaxTenant proto.TenantID = math.MaxUint32 - 1

// The byte after the stream's name in a key says which part of the stream the key belongs to.
const (
	PartRecords = 'm' // a record; its sequence number follows, 8 bytes big endian
	PartTail    = 'z' // the tail block: the head, and the ids of the newest records
)

// TenantPrefix is the beginning of all replicated keys of a tenant.
func TenantPrefix(tenant proto.TenantID) []byte {
	return binary.BigEndian.AppendUint32(make([]byte, 0, TenantLength), uint32(tenant))
}

// TenantOf returns the tenant of a replicated key. A shorter bound of a span counts as if zero bytes followed it.
func TenantOf(key []byte) proto.TenantID {
	var id [TenantLength]byte
	copy(id[:], key)
	return proto.TenantID(binary.BigEndian.Uint32(id[:]))
}

// TenantSpan bounds all replicated keys of a tenant.
func TenantSpan(tenant proto.TenantID) (start, end []byte) {
	if tenant > MaxTenant {
		return TenantPrefix(tenant), nil
	}
	return TenantPrefix(tenant), TenantPrefix(tenant + 1)
}

// Replicated is the replicated key of a tenant's own key in a space.
func Replicated(tenant proto.TenantID, space Space, own []byte) []byte {
	k := make([]byte, 0, TenantLength+1+len(own)+1)
	k = binary.BigEndian.AppendUint32(k, uint32(tenant))
	return append(append(k, byte(space)), own...)
}

// Plain is the replicated key of a plain key.
func Plain(tenant proto.TenantID, key []byte) []byte { return Replicated(tenant, SpacePlain, key) }

// ParseReplicated is the inverse of Replicated. own aliases key.
func ParseReplicated(key []byte) (tenant proto.TenantID, space Space, own []byte, err error) {
	if len(key) <= TenantLength {
		return 0, 0, nil, fmt.Errorf("not a replicated key: %d bytes", len(key))
	}
	space = Space(key[TenantLength])
	if space != SpacePlain && space != SpaceStreams && space != SpaceInternal {
		return 0, 0, nil, fmt.Errorf("not a replicated key: space %#x", byte(space))
	}
	return proto.TenantID(binary.BigEndian.Uint32(key)), space, key[TenantLength+1:], nil
}

// AppendStream appends the encoded name of a stream: each zero byte becomes 0x00 0xFF, and 0x00 0x01 marks the end. So
// the keys of one stream never begin with the encoded name of another.
func AppendStream[S string | []byte](k []byte, name S) []byte {
	for i := range len(name) {
		k = append(k, name[i])
		if name[i] == 0 {
			k = append(k, 0xFF)
		}
	}
	return append(k, 0x00, 0x01)
}

// StreamPrefix is the beginning of all replicated keys of a stream.
func StreamPrefix(tenant proto.TenantID, name []byte) []byte {
	k := make([]byte, 0, TenantLength+1+len(name)+16)
	k = binary.BigEndian.AppendUint32(k, uint32(tenant))
	return AppendStream(append(k, byte(SpaceStreams)), name)
}

// StreamRecord is the replicated key of a record. The records of a stream sort by sequence number, before its tail.
func StreamRecord(tenant proto.TenantID, name []byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(StreamPrefix(tenant, name), PartRecords), seq)
}

// StreamTail is the first key of a stream's tail block. Append and Head are sent to the range that holds it.
func StreamTail(tenant proto.TenantID, name []byte) []byte {
	return append(StreamPrefix(tenant, name), PartTail)
}

// RowHead follows PartTail in the key of a stream's head.
const RowHead = 'h'

// StreamHead is the key of a stream's head, in its tail block. Commands latch it, and transactions lock it.
func StreamHead(tenant proto.TenantID, name []byte) []byte {
	return append(StreamPrefix(tenant, name), PartTail, RowHead)
}

// StreamEnd is the first possible key after all keys of a stream.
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

// Clip returns the part of the span [start, end) that has a tenant's keys, in routing form. An empty end means the end
// of all keys. An empty from means the tenant's first key, and an empty to the end of the tenant's keys. ok is false if
// the span has no key of the tenant.
func Clip(tenant proto.TenantID, start, end []byte) (from, to []byte, ok bool) {
	first, last := TenantSpan(tenant)
	if len(last) > 0 && bytes.Compare(start, last) >= 0 ||
		len(end) > 0 && (bytes.Compare(end, first) <= 0 || bytes.Compare(start, end) >= 0) {
		return nil, nil, false
	}
	if bytes.Compare(start, first) > 0 {
		if !bytes.HasPrefix(start, first) {
			// start has fewer bytes than a tenant's id, and lies after all keys of the tenant.
			return nil, nil, false
		}
		from = bytes.Clone(start[TenantLength:])
	}
	if bytes.HasPrefix(end, first) {
		to = bytes.Clone(end[TenantLength:])
	}
	return from, to, true
}
