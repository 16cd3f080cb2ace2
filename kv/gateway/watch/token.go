package watch

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// cursor is a position in the changes of a span. All changes at or below from lie before it. If to is not 0, the round
// (from, to] has begun: its changes before key, and those of key up to version, lie before the cursor too. The round
// from 0 is the initial state.
type cursor struct {
	from, to proto.Timestamp
	key      string // in routing form; empty: the start of the span
	version  proto.Timestamp
}

// horizon returns a timestamp above which no change lies before the cursor.
func (c cursor) horizon() proto.Timestamp { return max(c.from, c.to) }

// after returns the cursor that also has all changes up to ts before it.
func (c cursor) after(ts proto.Timestamp) cursor {
	if ts >= c.horizon() {
		return cursor{from: ts}
	}
	c.from = max(c.from, ts)
	return c
}

const (
	tokenFormat = 1
	// A token begins with its format, and hashes of the tenant's domain, the cluster and the target.
	tokenTenant, tokenCluster, tokenTarget, tokenCursor = 1, 7, 13, 19
	tokenSumBytes                                       = 4
	tokenBytesMax                                       = tokenCursor + 3*8 + 2*mvcc.MaxKeyBytes + 64
)

// tokenHeader is the part that all tokens of one watch have in common.
type tokenHeader [tokenCursor]byte

func newTokenHeader(cluster []byte, domain uint64, t target) (h tokenHeader) {
	hash := func(at int, b []byte) {
		sum := sha256.Sum256(b)
		copy(h[at:], sum[:6])
	}
	h[0] = tokenFormat
	hash(tokenTenant, binary.BigEndian.AppendUint64(nil, domain))
	hash(tokenCluster, cluster)
	hash(tokenTarget, fmt.Appendf(nil, "%t %d %s%s", t.streams, len(t.lo), t.lo, t.hi))
	return h
}

func (h *tokenHeader) token(c cursor) []byte {
	b := append(make([]byte, 0, tokenCursor+3*8+len(c.key)+tokenSumBytes), h[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(c.from))
	if c.to != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(c.to))
		b = append(binary.BigEndian.AppendUint64(b, uint64(c.version)), c.key...)
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

// parse is the inverse of token. A token is not secret and not signed: whatever it says, only the target is read.
func (h *tokenHeader) parse(token []byte) (c cursor, err error) {
	malformed := rpcerr.Invalid("token", "is not a token of a watch, or is damaged")
	n := len(token) - tokenSumBytes
	if n < tokenCursor+8 || n > tokenBytesMax || token[0] != tokenFormat ||
		crc32.ChecksumIEEE(token[:n]) != binary.BigEndian.Uint32(token[n:]) {
		return c, malformed
	}
	switch {
	case !bytes.Equal(token[:tokenCluster], h[:tokenCluster]):
		return c, rpcerr.Invalid("token", "belongs to another tenant")
	case !bytes.Equal(token[:tokenTarget], h[:tokenTarget]):
		return c, gap("the token is from before the cluster was restored")
	case !bytes.Equal(token[:tokenCursor], h[:]):
		return c, rpcerr.Invalid("token", "belongs to a watch on other keys or streams")
	}
	b := token[tokenCursor:n]
	c.from = proto.Timestamp(binary.BigEndian.Uint64(b))
	if len(b) >= 3*8 {
		c.to, c.version = proto.Timestamp(binary.BigEndian.Uint64(b[8:])), proto.Timestamp(binary.BigEndian.Uint64(b[16:]))
		c.key = string(b[3*8:])
	}
	if len(b) == 8 && c.from != 0 || c.to > c.from && c.version <= c.to {
		return c, nil
	}
	return cursor{}, malformed
}

func gap(reason string) error { return &rpcerr.GapError{Gap: &vipkvpb.Gap{Reason: reason}} }
