// Package codec encodes and decodes protocol buffers with the results of google.golang.org/protobuf/proto, and faster
// for the messages that tools/codecgen lists.
//
// These have generated methods, which do not check all that the library checks. So their result counts only for a
// plain message: one with valid strings, no unknown fields, no unlisted messages and no extreme numbers, in its
// shortest encoding. Any other message, and any malformed input, goes to the library, which decides what is accepted.
package codec

import (
	"slices"

	"google.golang.org/protobuf/proto"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// generated is a message with generated methods.
type generated interface {
	Reset()
	PlainVT() bool
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// aliasing is a message that can be decoded without copying.
type aliasing interface {
	generated
	UnmarshalVTUnsafe([]byte) error
}

// Size returns the length of m's encoding.
func Size(m proto.Message) int {
	if g, ok := m.(generated); ok && g.PlainVT() {
		return g.SizeVT()
	}
	return proto.Size(m)
}

// Marshal returns the encoding of m. Equal messages get equal encodings.
func Marshal(m proto.Message) ([]byte, error) { return Append(nil, m) }

// Append appends the encoding of m to b.
func Append(b []byte, m proto.Message) ([]byte, error) {
	if g, ok := m.(generated); ok && g.PlainVT() {
		return appendGenerated(b, g, g.SizeVT())
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(b, m)
}

// AppendSized is Append for a message that has not changed since Size returned size.
func AppendSized(b []byte, m proto.Message, size int) ([]byte, error) {
	if g, ok := m.(generated); ok && g.PlainVT() {
		return appendGenerated(b, g, size)
	}
	return proto.MarshalOptions{Deterministic: true, UseCachedSize: true}.MarshalAppend(b, m)
}

func appendGenerated(b []byte, g generated, size int) ([]byte, error) {
	start := len(b)
	if b == nil {
		b = make([]byte, size)
	} else {
		b = slices.Grow(b, size)[:start+size]
	}
	_, err := g.MarshalToSizedBufferVT(b[start:])
	return b, err
}

// Unmarshal replaces m with the message in b. m keeps no reference to b.
func Unmarshal(b []byte, m proto.Message) error {
	if unmarshalGenerated(b, m, false) {
		return nil
	}
	return proto.Unmarshal(b, m)
}

// UnmarshalOwned is Unmarshal for a caller that gives b away. The bodies of a page are then parts of b, which do not overlap.
func UnmarshalOwned(b []byte, m proto.Message) error {
	if unmarshalGenerated(b, m, true) {
		return nil
	}
	return proto.Unmarshal(b, m)
}

// UnmarshalAliased is like Unmarshal, but the bytes in m may be parts of b. Neither may be changed or appended to.
func UnmarshalAliased(b []byte, m proto.Message) error {
	if g, ok := m.(aliasing); ok {
		g.Reset()
		if g.UnmarshalVTUnsafe(b) == nil && isExact(g, b) {
			return nil
		}
	}
	return proto.Unmarshal(b, m)
}

// requestBytesMax is the size up to which UnmarshalKnown tries the generated code. That code copies unknown fields, and
// a failed attempt is wasted, so a larger request could take more memory than it is charged for.
const requestBytesMax = 64 << 10

// UnmarshalKnown is like Unmarshal, but discards unknown fields. It is meant for the requests of clients.
func UnmarshalKnown(b []byte, m proto.Message) error {
	_, loads := m.(*vipkvpb.LoadRequest) // only administrators may send it
	if (loads || len(b) <= requestBytesMax) && unmarshalGenerated(b, m, false) {
		return nil
	}
	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, m)
}

// unmarshalGenerated reports whether it has decoded a plain message.
func unmarshalGenerated(b []byte, m proto.Message, aliases bool) bool {
	g, ok := m.(generated)
	if !ok {
		return false
	}
	g.Reset()
	rest, ok := cutPage(b, g, aliases)
	return ok && g.UnmarshalVT(rest) == nil && isExact(g, b)
}

// isExact reports whether the library would have decoded b as g. The comparison of sizes finds what the message no
// longer shows: fields that a later one has overwritten, and padded tags or numbers.
func isExact(g generated, b []byte) bool { return g.PlainVT() && g.SizeVT() == len(b) }
