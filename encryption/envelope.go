package encryption

import (
	"encoding/binary"
	"slices"

	"github.com/vipkv/vipkv/proto/storage"
)

// The layout of an envelope; doc.go has the table.
const (
	envelopeV1   = 0xE1
	suiteGCM     = 0x01
	flagZstd     = 0x01
	flagStartTS  = 0x08
	flagsOffset  = 2
	aadSchema    = 1
	headerLength = 20 // without the nonce
	saltLength   = 12
	nonceLength  = 12
	tagLength    = 16
)

// Overhead is the number of bytes that an envelope adds to the (compressed) value in it.
const Overhead = headerLength + nonceLength + tagLength

// aadLabel is the first field of the associated data of an envelope.
const aadLabel = "VIPKVENC1"

// Meta holds a value's database key, expiry and start timestamp. Open must get the same Meta as Seal.
type Meta = storage.Meta

// header is bytes 0 to 19 of an envelope, parsed.
type header struct {
	suite byte
	flags byte
	dek   uint32
	salt  [saltLength]byte
}

func (h *header) encode(b *[headerLength]byte) {
	b[0], b[1], b[flagsOffset], b[3] = envelopeV1, h.suite, h.flags, aadSchema
	binary.BigEndian.PutUint32(b[4:], h.dek)
	copy(b[8:], h.salt[:])
}

// parseHeader parses and validates the header of an envelope (I1). reason says why the header is invalid, and is empty
// for a valid header.
func parseHeader(envelope []byte) (h header, reason string) {
	if len(envelope) < Overhead {
		return h, "too short"
	}
	if envelope[0] != envelopeV1 {
		return h, "unknown version"
	}
	h.suite, h.flags = envelope[1], envelope[flagsOffset]
	if h.suite != sealSuite && h.suite != suiteGCM {
		return h, "unknown suite"
	}
	if h.flags&^flagZstd != flagStartTS {
		return h, "unknown flags"
	}
	if envelope[3] != aadSchema {
		return h, "unknown schema of associated data"
	}
	if h.dek = binary.BigEndian.Uint32(envelope[4:]); h.dek == 0 {
		return h, "the data key id is 0"
	}
	copy(h.salt[:], envelope[8:headerLength])
	return h, ""
}

// appendAAD appends the associated data. Each field is prefixed with its length, so different inputs never give equal
// outputs.
func appendAAD(dst []byte, domain uint64, m Meta, header []byte) []byte {
	dst = appendField(dst, aadLabel)
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(dst, 8), domain)
	dst = appendField(dst, m.Key)
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(dst, 8), m.Start)
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(dst, 8), uint64(m.ExpiryMillis))
	return appendField(dst, header)
}

func appendField[T ~string | ~[]byte](dst []byte, field T) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(field)))
	return append(dst, field...)
}

// Seal appends the envelope of plaintext to dst and returns the result. The capacity of dst must not overlap plaintext
// or m.Key. Seal fails only when the domain is closed.
func (d *Domain) Seal(dst []byte, m Meta, plaintext []byte) ([]byte, error) {
	key, err := d.sealingKey(len(plaintext))
	if err != nil {
		return nil, err
	}
	s := d.opts.Codec.get()
	defer d.opts.Codec.put(s)
	h := key.header
	if compressed, ok := d.opts.Codec.compress(s, plaintext); ok {
		plaintext = compressed
		h[flagsOffset] |= flagZstd
	}
	s.aad = appendAAD(s.aad[:0], d.id, m, h[:])
	dst = slices.Grow(dst, Overhead+len(plaintext))
	dst = append(dst, h[:]...)
	return key.aead.Seal(dst, nil, plaintext, s.aad), nil
}

// Open appends the value in the envelope to dst and returns the result. The capacity of dst must not overlap the
// envelope or m.Key. Open returns an *IntegrityError if the envelope was modified, or was sealed for another domain or
// with another Meta.
func (d *Domain) Open(dst []byte, m Meta, envelope []byte) ([]byte, error) {
	h, reason := parseHeader(envelope)
	if reason != "" {
		return nil, &IntegrityError{Domain: d.id, DEK: h.dek, Reason: reason}
	}
	key, err := d.openingKey(subkeyID{suite: h.suite, dek: h.dek, salt: h.salt})
	if err != nil {
		return nil, err
	}
	s := d.opts.Codec.get()
	defer d.opts.Codec.put(s)
	s.aad = appendAAD(s.aad[:0], d.id, m, envelope[:headerLength])
	if h.flags&flagZstd == 0 {
		out, err := key.Open(dst, nil, envelope[headerLength:], s.aad)
		if err != nil {
			return nil, &IntegrityError{Domain: d.id, DEK: h.dek, Reason: "the tag does not match"}
		}
		return out, nil
	}
	s.compressed, err = key.Open(s.compressed[:0], nil, envelope[headerLength:], s.aad)
	if err != nil {
		return nil, &IntegrityError{Domain: d.id, DEK: h.dek, Reason: "the tag does not match"}
	}
	out, err := d.opts.Codec.decompress(dst, s.compressed)
	if err != nil {
		reason := "the compressed value is not valid or exceeds the size limit"
		return nil, &IntegrityError{Domain: d.id, DEK: h.dek, Reason: reason}
	}
	return out, nil
}
