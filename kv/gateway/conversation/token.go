package conversation

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// token is a position that a client keeps for one user. It is not secret and not signed: whatever it says, only that
// user's conversations are read.
type token struct {
	kind   tokenKind
	origin watch.Origin // zero in the tokens of EraseUser, which are only hints
	user   userHash
	at     uint64 // the timestamp of the sync; for tokenErase, the version of the index entry
	number uint64 // see the kinds
	stream []byte // the last conversation of the page, or the one that is being erased

	// Only in the token of a page, from the gate version.Users on: the listing.digest and the Caller.Rights of the first page.
	listing, rights uint64
}

// tokenKind is the first byte of a token.
type tokenKind byte

const (
	tokenSync     tokenKind = 0x11 // number is Caller.Rights
	tokenListPage tokenKind = 0x12 // number is the item.order of the page's last conversation
	tokenSyncPage tokenKind = 0x13 // number is the timestamp of since
	tokenErase    tokenKind = 0x14 // number is the next sequence number
	tokenRepeat   tokenKind = 0x15 // at is the time of the erasure, and stream an encoded ErasureProgress

	// withListing is added to the kind if listing and rights precede the stream.
	withListing = 0x20
)

// otherRights reports whether two values of Caller.Rights are known to differ.
func otherRights(a, b uint64) bool { return a != b && a != 0 && b != 0 }

type userHash [8]byte

func hashOf(user string) userHash {
	sum := sha256.Sum256([]byte(user))
	return userHash(sum[:])
}

// The offsets of a token's fields. A checksum follows the stream.
const (
	tokenUser   = 1 + len(watch.Origin{})
	tokenAt     = tokenUser + len(userHash{})
	tokenStream = tokenAt + 2*8
)

func (t token) encode() []byte {
	be := binary.BigEndian
	b := append(append([]byte{byte(t.kind)}, t.origin[:]...), t.user[:]...)
	if b = be.AppendUint64(be.AppendUint64(b, t.at), t.number); t.listing != 0 {
		b[0] |= withListing
		b = be.AppendUint64(be.AppendUint64(b, t.listing), t.rights)
	}
	b = append(b, t.stream...)
	return be.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// decode is the inverse of encode, for a token that must have the kind, origin and user of t. field names it in errors.
func (t token) decode(field string, b []byte) (token, error) {
	be, n := binary.BigEndian, len(b)-crc32.Size
	if n < tokenStream || b[0]&^withListing != byte(t.kind) || crc32.ChecksumIEEE(b[:n]) != be.Uint32(b[n:]) {
		return t, rpcerr.Invalid(field, "is not from an answer to this kind of request, or is damaged")
	}
	if userHash(b[tokenUser:]) != t.user {
		return t, rpcerr.Invalid(field, "belongs to another user")
	}
	t.at, t.number, t.stream = be.Uint64(b[tokenAt:]), be.Uint64(b[tokenAt+8:]), b[tokenStream:n]
	if b[0]&withListing != 0 {
		if len(t.stream) < 2*8 || be.Uint64(t.stream) == 0 {
			return t, rpcerr.Invalid(field, "is damaged")
		}
		t.listing, t.rights, t.stream = be.Uint64(t.stream), be.Uint64(t.stream[8:]), t.stream[2*8:]
	}
	return t, t.origin.Check(watch.Origin(b[1:]))
}
