package gateway

import (
	"reflect"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/vipkv/vipkv/kv/gateway/admission"
	"github.com/vipkv/vipkv/proto/invariant"
)

// shape lists, by field number, which fields of a message type contain objects. An object is a nested message or an
// element of a list: the decoder allocates memory for each. countObjects uses shapes because looking up each field in
// the protobuf descriptors is slow.
type shape []shapeField

type shapeField struct {
	list  bool  // a list of strings or bytes: each element is an object
	inner shape // the shape of a nested message; nil for other fields
	bytes int   // the memory of a nested message, and at least admission.ObjectBytes
}

// shapes holds the shape of each request type. It does not change once all services are registered.
type shapes map[protoreflect.MessageDescriptor]shape

// addService adds the shapes of the requests of the service with this full name.
func (s shapes) addService(name string) {
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	service, ok := found.(protoreflect.ServiceDescriptor)
	if !ok {
		invariant.Broken("service %s has no protobuf descriptor", name)
	}
	for i := range service.Methods().Len() {
		request := service.Methods().Get(i).Input()
		s[request] = newShape(request)
	}
}

// newShape builds the shape of a message type. It would never return for a recursive message type.
// TestObjectsOfRequests checks that no request type is recursive.
func newShape(message protoreflect.MessageDescriptor) shape {
	s := shape{} // never nil, even for a message without fields
	for i := range message.Fields().Len() {
		f := message.Fields().Get(i)
		for len(s) <= int(f.Number()) {
			s = append(s, shapeField{})
		}
		if f.Message() != nil {
			s[f.Number()].inner, s[f.Number()].bytes = newShape(f.Message()), memoryOf(f.Message())
		} else {
			s[f.Number()].list = f.IsList()
		}
	}
	return s
}

// memoryOf returns the charge for one nested message.
func memoryOf(message protoreflect.MessageDescriptor) int {
	goType, err := protoregistry.GlobalTypes.FindMessageByName(message.FullName())
	if err != nil { // the entry of a map has no Go type
		return admission.ObjectBytes
	}
	return max(admission.ObjectBytes, int(reflect.TypeOf(goType.Zero().Interface()).Elem().Size()))
}

// countObjects counts the objects in an encoded message, so that their memory can be charged before the message is
// decoded. Like the decoder, countObjects stops at the first malformed field. An object that is larger than
// admission.ObjectBytes counts in proportion.
//
// countObjects fails if the message has a group, a wire type that proto3 does not use. Such a message must not be
// decoded: the decoder skips nested groups by recursion, so each byte could add over a hundred bytes to the stack.
func countObjects(encoded []byte, fields shape) (int, error) {
	n, err := sumObjects(encoded, fields)
	return n / admission.ObjectBytes, err
}

// sumObjects returns the bytes of the objects that countObjects counts.
func sumObjects(encoded []byte, fields shape) (n int, err error) {
	for len(encoded) > 0 {
		number, kind, tagBytes := protowire.ConsumeTag(encoded)
		if tagBytes < 0 {
			return n, nil
		}
		if kind == protowire.StartGroupType {
			return n, status.Error(codes.InvalidArgument,
				"the request has a group; proto3 has no groups")
		}
		encoded = encoded[tagBytes:]
		if kind != protowire.BytesType {
			size := protowire.ConsumeFieldValue(number, kind, encoded)
			if size < 0 {
				return n, nil
			}
			encoded = encoded[size:]
			continue
		}
		value, size := protowire.ConsumeBytes(encoded)
		if size < 0 {
			return n, nil
		}
		encoded = encoded[size:]
		if int(number) >= len(fields) {
			continue
		}
		if inner := fields[number].inner; inner != nil {
			nested, err := sumObjects(value, inner)
			if err != nil {
				return n, err
			}
			n += fields[number].bytes + nested
		} else if fields[number].list {
			n += admission.ObjectBytes
		}
	}
	return n, nil
}
