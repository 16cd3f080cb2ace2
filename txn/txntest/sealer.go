package txntest

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
)

// Sealer is an mvcc.Sealer without real encryption. It obscures plaintexts, and refuses an envelope that was sealed
// with a different storage.Meta.
type Sealer struct{}

// An envelope consists of envelopeFormat, a checksum, and the obscured plaintext.
const (
	envelopeFormat = 0xE1
	checksumBytes  = 8
)

// pad derives from m the bytes with which a plaintext is XORed.
func (Sealer) pad(m storage.Meta) []byte {
	h := sha256.New()
	var b [8]byte
	for _, n := range []uint64{uint64(m.ExpiryMillis), m.Start} {
		binary.BigEndian.PutUint64(b[:], n)
		h.Write(b[:])
	}
	h.Write(m.Key)
	return h.Sum(nil)
}

// Seal implements mvcc.Sealer.
func (s Sealer) Seal(dst []byte, m storage.Meta, plaintext []byte) ([]byte, error) {
	pad := s.pad(m)
	sum := sha256.Sum256(append(s.pad(m), plaintext...))
	dst = append(append(dst, envelopeFormat), sum[:checksumBytes]...)
	for i, b := range plaintext {
		dst = append(dst, b^pad[i%len(pad)])
	}
	return dst, nil
}

// Open implements mvcc.Sealer.
func (s Sealer) Open(dst []byte, m storage.Meta, envelope []byte) ([]byte, error) {
	if len(envelope) < 1+checksumBytes || envelope[0] != envelopeFormat {
		return nil, rpcerr.Integrity("not an envelope")
	}
	pad, sealed := s.pad(m), envelope[1+checksumBytes:]
	plain := make([]byte, len(sealed))
	for i, b := range sealed {
		plain[i] = b ^ pad[i%len(pad)]
	}
	sum := sha256.Sum256(append(s.pad(m), plain...))
	if string(sum[:checksumBytes]) != string(envelope[1:1+checksumBytes]) {
		return nil, rpcerr.Integrity("the envelope's checksum does not match")
	}
	return append(dst, plain...), nil
}
