package watch

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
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
	// resyncFormat is the format of a token during a resync. It is behind the gate version.Lifecycle.
	resyncFormat = 2
	// A token begins with its format, and hashes of the tenant's domain, the cluster and the target.
	tokenTenant, tokenCluster, tokenTarget, tokenCursor = 1, 7, 13, 19
	tokenSumBytes                                       = 4
	tokenBytesMax                                       = tokenCursor + 3*8 + 2*mvcc.MaxKeyBytes + 64
	resyncTokenBytesMax                                 = 2 * tokenBytesMax
)

// foreignReason is also what the Go client looks for in the errors of release 0.3.0.
const foreignReason = "belongs to another tenant"

// IsForeign reports whether err refuses a token that another tenant has issued. If the tenant's data is a copy of
// another's, the caller should report a gap instead.
func IsForeign(err error) bool {
	bad, ok := errors.AsType[*rpcerr.InvalidArgumentError](err)
	return ok && bad.Field == "token" && bad.Reason == foreignReason
}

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

// token encodes a cursor. During a resync, seen has the cursors before which the client has had the changes.
func (h *tokenHeader) token(c cursor, seen ...cursor) []byte {
	b := append(make([]byte, 0, tokenCursor+3*8+len(c.key)+tokenSumBytes), h[:]...)
	if len(seen) == 0 {
		b = c.append(b)
	} else {
		b[0] = resyncFormat
		for _, each := range append([]cursor{c}, seen...) {
			encoded := each.append(nil)
			b = append(binary.BigEndian.AppendUint16(b, uint16(len(encoded))), encoded...)
		}
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func (c cursor) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(c.from))
	if c.to != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(c.to))
		b = append(binary.BigEndian.AppendUint64(b, uint64(c.version)), c.key...)
	}
	return b
}

// parseCursor is the inverse of cursor.append.
func parseCursor(b []byte) (c cursor, ok bool) {
	if len(b) < 8 || len(b) > tokenBytesMax-tokenCursor {
		return c, false
	}
	c.from = proto.Timestamp(binary.BigEndian.Uint64(b))
	if len(b) >= 3*8 {
		c.to, c.version = proto.Timestamp(binary.BigEndian.Uint64(b[8:])), proto.Timestamp(binary.BigEndian.Uint64(b[16:]))
		c.key = string(b[3*8:])
	}
	return c, len(b) == 8 && c.from != 0 || c.to > c.from && c.version <= c.to
}

// decodedToken has the arguments of tokenHeader.token.
type decodedToken struct {
	header tokenHeader
	cursor cursor
	seen   []cursor
}

// decodeToken is the inverse of tokenHeader.token. A token is not secret and not signed: whatever it says, only the
// target is read.
func decodeToken(token []byte) (d decodedToken, err error) {
	n := len(token) - tokenSumBytes
	ok := n >= tokenCursor && n <= resyncTokenBytesMax && crc32.ChecksumIEEE(token[:n]) == binary.BigEndian.Uint32(token[n:])
	switch {
	case ok && token[0] == tokenFormat:
		d.cursor, ok = parseCursor(token[tokenCursor:n])
	case ok && token[0] == resyncFormat:
		all := parseCursors(token[tokenCursor:n])
		if ok = len(all) >= 2 && len(all) <= 1+seenMax && all[0].from == 0; ok {
			d.cursor, d.seen = all[0], all[1:]
		}
	default:
		ok = false
	}
	if !ok {
		return decodedToken{}, rpcerr.Invalid("token", "is not a token of a watch, or is damaged")
	}
	d.header = tokenHeader(token)
	d.header[0] = tokenFormat
	return d, nil
}

// parseCursors parses cursors that each follow their length. It returns nil if b is malformed.
func parseCursors(b []byte) (all []cursor) {
	for len(b) >= 2 {
		end := 2 + int(binary.BigEndian.Uint16(b))
		if end > len(b) {
			return nil
		}
		c, ok := parseCursor(b[2:end])
		if !ok {
			return nil
		}
		all, b = append(all, c), b[end:]
	}
	if len(b) > 0 {
		return nil
	}
	return all
}

// parse decodes a token that must have the header h.
func (h *tokenHeader) parse(token []byte) (decodedToken, error) {
	d, err := decodeToken(token)
	if err == nil {
		err = cmp.Or(h.checkOrigin(&d.header), h.checkTarget(&d.header))
	}
	return d, err
}

// checkOrigin fails unless both headers are from the same tenant and cluster.
func (h *tokenHeader) checkOrigin(other *tokenHeader) error {
	switch {
	case !bytes.Equal(other[:tokenCluster], h[:tokenCluster]):
		return rpcerr.Invalid("token", foreignReason)
	case !bytes.Equal(other[:tokenTarget], h[:tokenTarget]):
		return gap("the token is from before the cluster was restored, or a standby was promoted")
	}
	return nil
}

// Origin identifies a tenant's history in a token: it changes when the tenant or the cluster is restored.
type Origin [tokenTarget - tokenTenant]byte

// Origin returns the tenant's present origin.
func (h *Hub) Origin(ctx context.Context, tenant proto.TenantID) (Origin, error) {
	domain, err := h.cfg.DomainOf(ctx, tenant)
	header := newTokenHeader(h.clusterOf(tenant), domain, target{})
	return Origin(header[tokenTenant:]), err
}

// Check returns the error for a token with another origin than o, or nil.
func (o Origin) Check(ofToken Origin) error {
	var own, other tokenHeader
	copy(own[tokenTenant:], o[:])
	copy(other[tokenTenant:], ofToken[:])
	return own.checkOrigin(&other)
}

func (h *tokenHeader) checkTarget(other *tokenHeader) error {
	if !bytes.Equal(other[tokenTarget:], h[tokenTarget:]) {
		return rpcerr.Invalid("token", "belongs to a watch on other keys or streams")
	}
	return nil
}

func gap(reason string) error { return &rpcerr.GapError{Gap: &vipkvpb.Gap{Reason: reason}} }
