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

// newShape builds the shape of a message type. It would recurse for ever on a message that contains itself. No request
// contains itself (TestPartsOfRequests).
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

// countParts counts the messages and the elements of lists in an encoded message: decoding allocates memory for each,
// however short it is on the wire. It stops where the encoding is broken, as decoding does.
func countParts(encoded []byte, of shape) (n int) {
	for len(encoded) > 0 {
		number, kind, tag := protowire.ConsumeTag(encoded)
		if tag < 0 {
			return n
		}
		encoded = encoded[tag:]
		if kind != protowire.BytesType {
			size := protowire.ConsumeFieldValue(number, kind, encoded)
			if size < 0 {
				return n
			}
			encoded = encoded[size:]
			continue
		}
		value, size := protowire.ConsumeBytes(encoded)
		if size < 0 {
			return n
		}
		encoded = encoded[size:]
		if int(number) >= len(of) {
			continue
		}
		if inner := of[number].inner; inner != nil {
			n += 1 + countParts(value, inner)
		} else if of[number].list {
			n++
		}
	}
	return n
}
