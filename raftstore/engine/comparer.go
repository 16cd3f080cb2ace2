package engine

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/vipkv/vipkv/proto/keys"
)

// comparerName names the sort order (keys.Compare) in every manifest and table. It must never change.
const comparerName = "vipkv.keys.1"

// newComparer describes the sort order (keys.Compare) to Pebble.
func newComparer() *pebble.Comparer {
	return &pebble.Comparer{
		Compare:              keys.Compare,
		Equal:                bytes.Equal, // two keys that compare as equal have the same prefix and suffix bytes
		Split:                keys.Split,
		ComparePointSuffixes: bytes.Compare,
		CompareRangeSuffixes: bytes.Compare,
		AbbreviatedKey:       abbreviate,
		Separator:            separator,
		Successor:            successor,
		ImmediateSuccessor:   immediateSuccessor,
		FormatKey:            func(k []byte) fmt.Formatter { return redactedKey(k) },
		ValidateKey:          validateKey,
		Name:                 comparerName,
	}
}

// abbreviate returns the first 8 bytes of the prefix as a number, so that the numbers sort in the order of the
// prefixes. Bytes of the suffix are left out, because they would break that order.
func abbreviate(k []byte) uint64 {
	var first [8]byte
	copy(first[:], k[:keys.Split(k)])
	return binary.BigEndian.Uint64(first[:])
}

// body returns the prefix of k without its last byte, keys.Sentinel. ok is false if the key is malformed.
func body(k []byte) (b []byte, ok bool) {
	n := keys.Split(k)
	if n == 0 || k[n-1] != keys.Sentinel {
		return nil, false
	}
	return k[:n-1], true
}

// separator appends a short key s with a <= s < b to dst. The bodies of keys (see body) sort in the same order as their
// prefixes. So a separator of the two bodies, with a sentinel appended, also separates the keys.
func separator(dst, a, b []byte) []byte {
	aBody, aOK := body(a)
	bBody, bOK := body(b)
	if !aOK || !bOK || len(aBody) == 0 || len(bBody) == 0 || bytes.Equal(aBody, bBody) {
		return append(dst, a...)
	}
	n := len(dst)
	dst = pebble.DefaultComparer.Separator(dst, aBody, bBody)
	if bytes.Equal(dst[n:], aBody) {
		return append(dst[:n], a...)
	}
	return append(dst, keys.Sentinel)
}

// successor appends a short key s with s >= a to dst.
func successor(dst, a []byte) []byte {
	if len(a) == 0 {
		return append(dst, keys.Sentinel)
	}
	aBody, ok := body(a)
	if !ok {
		return append(dst, a...)
	}
	n := len(dst)
	dst = pebble.DefaultComparer.Successor(dst, aBody)
	if bytes.Equal(dst[n:], aBody) {
		return append(dst[:n], a...)
	}
	return append(dst, keys.Sentinel)
}

// immediateSuccessor appends the smallest prefix greater than prefix a to dst: a with one more sentinel.
func immediateSuccessor(dst, a []byte) []byte { return append(append(dst, a...), keys.Sentinel) }

// validateKey returns ErrBadKey unless the prefix of k ends with keys.Sentinel.
func validateKey(k []byte) error {
	if _, ok := body(k); !ok {
		return fmt.Errorf("%w: %d bytes", ErrBadKey, len(k))
	}
	return nil
}

// redactedKey prints a key without the bytes that a user has chosen, because Pebble writes keys into logs and errors.
type redactedKey []byte

// The lengths of the printed part of a key.
const (
	shownUserBytes  = 1 + keys.TenantLength // a user's key: leading byte and tenant id
	shownOtherBytes = 10                    // other keys: leading byte, range id and kind
)

func (k redactedKey) Format(s fmt.State, _ rune) {
	n := keys.Split(k)
	replicated, _, err := keys.ParseData(k)
	if err != nil || len(replicated) <= keys.TenantLength { // not a key of a user: print its start
		fmt.Fprintf(s, "%x", []byte(k[:min(len(k), shownOtherBytes)]))
		return
	}
	fmt.Fprintf(s, "%x..(%d bytes)/%x", []byte(k[:shownUserBytes]), n, []byte(k[n:]))
}
