package gateway

import (
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// shape says which fields of a message have parts, by field number. A part is a nested message or an element of a list.
// countParts uses shapes because looking up each part in the protobuf descriptors is slow.
type shape []shapeField

type shapeField struct {
	list  bool  // a list of strings or bytes: each element is a part
	inner shape // the shape of a nested message; nil for other fields
}

// shapes caches the shapes of requests, by descriptor.
type shapes struct{ sync.Map }

func (k *shapes) of(m protoreflect.MessageDescriptor) shape {
	if known, ok := k.Load(m); ok {
		return known.(shape)
	}
	s := newShape(m)
	k.Store(m, s)
	return s
}

// newShape builds the shape of a message type. It would never return for a recursive message type. TestPartsOfRequests
// checks that no request type is recursive.
func newShape(of protoreflect.MessageDescriptor) shape {
	s := shape{} // never nil, even for a message without fields
	for i := range of.Fields().Len() {
		f := of.Fields().Get(i)
		for len(s) <= int(f.Number()) {
			s = append(s, shapeField{})
		}
		if f.Message() != nil {
			s[f.Number()].inner = newShape(f.Message())
		} else {
			s[f.Number()].list = f.IsList()
		}
	}
	return s
}

// countParts counts the messages and the elements of lists in an encoded message. Decoding allocates memory for each of
// these parts, however short the part is on the wire. Like the decoder, countParts stops at the first malformed field.
//
// ok is false if the message has a group, a wire type that proto3 does not use. Such a message must not be decoded.
// The decoder skips nested groups by recursion, so each byte could add over a hundred bytes to the goroutine's stack.
func countParts(encoded []byte, of shape) (n int, ok bool) {
	for len(encoded) > 0 {
		number, kind, tag := protowire.ConsumeTag(encoded)
		if tag < 0 {
			return n, true
		}
		if kind == protowire.StartGroupType {
			return n, false
		}
		encoded = encoded[tag:]
		if kind != protowire.BytesType {
			size := protowire.ConsumeFieldValue(number, kind, encoded)
			if size < 0 {
				return n, true
			}
			encoded = encoded[size:]
			continue
		}
		value, size := protowire.ConsumeBytes(encoded)
		if size < 0 {
			return n, true
		}
		encoded = encoded[size:]
		if int(number) >= len(of) {
			continue
		}
		if inner := of[number].inner; inner != nil {
			nested, ok := countParts(value, inner)
			if !ok {
				return n, false
			}
			n += 1 + nested
		} else if of[number].list {
			n++
		}
	}
	return n, true
}
