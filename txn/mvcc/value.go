package mvcc

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/reqid"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
)

// valueKind is the first byte of every stored version. The values are persisted and must never change.
type valueKind byte

const (
	kindPut       valueKind = 1
	kindTombstone valueKind = 2
	kindRecord    valueKind = 3 // of a stream
	kindRow       valueKind = 4 // of a stream's tail block
	kindMark      valueKind = 5 // see txnMark
)

const (
	flagExpiry  = 1
	flagRequest = 2
	flagAhead   = 4
	flagsKnown  = flagExpiry | flagRequest | flagAhead

	headerBytes = 2 + 8
	digestBytes = 8

	// digestFollows is set in the first sealed byte when a digest follows it.
	digestFollows = 0x80
	// labelsFollow is set in that byte when the value begins with a record's labels.
	labelsFollow = 0x40
)

// header is the part of a stored version that is not encrypted.
type header struct {
	kind   valueKind
	start  proto.Timestamp // the transaction's start timestamp, or else the commit timestamp
	expiry int64           // milliseconds since 1970; 0: never
	hasID  bool            // id is set
	id     reqid.ID        // id of the request that wrote the version
	ahead  ahead           // how far the clocks of the key's writers were ahead (I6)

	labelled bool // only for sealing and opening a record, which stores it in its state
}

// ahead records how far the clocks of a key's writers were ahead (I6): the largest amount by which the time in a
// request id exceeded the commit time of the request's version. The lower aheadBits bits hold this amount in
// milliseconds. The upper bits say when a request with such an id last committed, in seconds since 1970 modulo
// aheadPeriod. 0 means that no id was ahead.
type ahead uint32

const (
	aheadBits   = 11 // enough to hold RequestAheadMillis
	aheadPeriod = 1 << (32 - aheadBits)
)

func newAhead(ms int64, now proto.Timestamp) ahead {
	if ms <= 0 {
		return 0
	}
	return ahead(now.Physical()/1000%aheadPeriod<<aheadBits | ms)
}

func (a ahead) millis() int64 { return int64(a % (1 << aheadBits)) }

// carried returns the amount to carry over into the key's next version. That is the receiver itself as long as an id
// that was ahead can still be accepted, and 0 afterwards.
func (a ahead) carried(now proto.Timestamp) ahead {
	ageSeconds := (now.Physical()/1000 - int64(a>>aheadBits) + aheadPeriod) % aheadPeriod
	if a == 0 || ageSeconds > rememberMillis/1000+1 {
		return 0
	}
	return a
}

func (h *header) append(b []byte) []byte {
	flags := byte(0)
	if h.expiry != 0 {
		flags |= flagExpiry
	}
	if h.hasID {
		flags |= flagRequest
	}
	if h.ahead != 0 {
		flags |= flagAhead
	}
	b = append(b, byte(h.kind), flags)
	b = binary.BigEndian.AppendUint64(b, uint64(h.start))
	if h.expiry != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(h.expiry))
	}
	if h.hasID {
		b = append(b, h.id[:]...)
	}
	if h.ahead != 0 {
		b = binary.BigEndian.AppendUint32(b, uint32(h.ahead))
	}
	return b
}

// parseVersion parses a stored version. rest aliases b.
func parseVersion(b []byte) (h header, rest []byte, err error) {
	if len(b) < headerBytes || b[0] < byte(kindPut) || b[0] > byte(kindMark) || b[1]&^flagsKnown != 0 {
		return header{}, nil, badVersion(b)
	}
	h.kind, h.start = valueKind(b[0]), proto.Timestamp(binary.BigEndian.Uint64(b[2:]))
	flags, rest := b[1], b[headerBytes:]
	if flags&flagExpiry != 0 {
		if len(rest) < 8 {
			return header{}, nil, badVersion(b)
		}
		h.expiry = int64(binary.BigEndian.Uint64(rest))
		rest = rest[8:]
	}
	if flags&flagRequest != 0 {
		if len(rest) < reqid.Length {
			return header{}, nil, badVersion(b)
		}
		h.hasID, h.id = true, reqid.ID(rest[:reqid.Length])
		rest = rest[reqid.Length:]
	}
	if flags&flagAhead != 0 {
		if len(rest) < 4 {
			return header{}, nil, badVersion(b)
		}
		h.ahead = ahead(binary.BigEndian.Uint32(rest))
		rest = rest[4:]
	}
	return h, rest, nil
}

func badVersion(b []byte) error {
	return rpcerr.Integrity(fmt.Sprintf("a stored version of %d bytes is malformed", len(b)))
}

// kindByte returns the first sealed byte. Because it is sealed, a changed kind on the disk is detected.
func (h *header) kindByte() byte {
	s := byte(h.kind)
	if h.hasID {
		s |= digestFollows
	}
	if h.labelled {
		s |= labelsFollow
	}
	return s
}

func (h *header) meta(key []byte) storage.Meta {
	return storage.Meta{Key: keys.Routing(key), ExpiryMillis: h.expiry, Start: uint64(h.start)}
}

// seal appends to b the envelope that holds h.kindByte, the digest (if there is a request id) and the value.
func (e *eval) seal(b []byte, h *header, key, digest, value []byte) ([]byte, error) {
	plain := slices.Grow(e.scratch(), 1+len(digest)+len(value))
	plain = append(plain, h.kindByte())
	plain = append(plain, digest...)
	plain = append(plain, value...)
	if e.Pacer != nil {
		e.Pacer.Step()
	}
	b, err := e.Sealer.Seal(b, h.meta(key), plain)
	if err != nil {
		return nil, fmt.Errorf("seal a value: %w", err)
	}
	return b, nil
}

// chunkBytesMax is the maximum size of the chunks of memory from which alloc hands out slices.
const chunkBytesMax = 8 << 10

// alloc returns an empty slice with a capacity of n bytes. The slices of one evaluation are parts of larger chunks,
// because a page would otherwise need two allocations for each item.
func (e *eval) alloc(n int) []byte {
	if n > chunkBytesMax/8 {
		return make([]byte, 0, n)
	}
	if e.allocs, e.allocBytes = e.allocs+1, e.allocBytes+n; cap(e.chunk)-len(e.chunk) < n {
		e.chunk = make([]byte, 0, e.nextChunkBytes(n, e.allocBytes/e.allocs, cap(e.chunk)))
	}
	at := len(e.chunk)
	e.chunk = e.chunk[:at+n]
	return e.chunk[at : at : at+n]
}

// nextChunkBytes returns the size of the chunk that follows a full one, when n bytes are needed and an item has about
// usual bytes.
func (e *eval) nextChunkBytes(n, usual, full int) int {
	if e.expectItems > 1 {
		// The first item says little about the others, so a page gets its memory in two steps.
		return min(n+usual*min(e.expectItems-1, max(firstChunkItems, full)), max(n, chunkBytesMax))
	}
	return max(n, min(2*full, chunkBytesMax))
}

// firstChunkItems bounds the items that the first chunk of a page is made for.
const firstChunkItems = 12

// text is like alloc, for a string with the content of b.
func (e *eval) text(b []byte) string {
	if len(b) == 0 {
		return ""
	}
	if full := e.texts.Cap(); full-e.texts.Len() < len(b) {
		e.texts.Reset()
		e.texts.Grow(e.nextChunkBytes(len(b), len(b), full))
	}
	e.texts.Write(b)
	return e.texts.String()[e.texts.Len()-len(b):]
}

// open is the inverse of seal.
func (e *eval) open(h *header, key, envelope []byte) (digest, value []byte, err error) {
	if e.Pacer != nil {
		e.Pacer.Step()
	}
	into := e.openInto
	if into == nil {
		into = e.alloc(len(envelope))
	}
	plain, err := e.Sealer.Open(into, h.meta(key), envelope)
	if err != nil {
		return nil, nil, fmt.Errorf("open a value: %w", err)
	}
	if len(plain) == 0 || plain[0] != h.kindByte() {
		return nil, nil, rpcerr.Integrity("a sealed value does not match the kind in its header")
	}
	plain = plain[1:]
	if !h.hasID {
		return nil, plain, nil
	}
	if len(plain) < digestBytes {
		return nil, nil, rpcerr.Integrity("a sealed value is too short")
	}
	return plain[:digestBytes], plain[digestBytes:], nil
}
