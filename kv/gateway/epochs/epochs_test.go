package epochs

import (
	"bytes"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/vipkv/vipkv/proto/branch"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// filled returns a message that has the epoch in each field for one. Its other fields are set too, so that a copy must keep them.
func filled(d protoreflect.MessageDescriptor, epoch func(protoreflect.Name) []byte) gproto.Message {
	kind, _ := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	m := kind.New()
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		var v protoreflect.Value
		switch {
		case f.IsMap() || d.Name() == "ErrorDetail" && f.Name() != "stream_conflict":
			continue
		case f.Message() != nil:
			v = protoreflect.ValueOf(filled(f.Message(), epoch).ProtoReflect())
		case f.Kind() == protoreflect.BytesKind && strings.HasSuffix(string(f.Name()), "epoch"):
			v = protoreflect.ValueOf(epoch(d.Name()))
		default:
			v = protoreflect.ValueOf(map[protoreflect.Kind]any{protoreflect.BytesKind: []byte("x"), protoreflect.StringKind: "x",
				protoreflect.BoolKind: true, protoreflect.Uint64Kind: uint64(1), protoreflect.Uint32Kind: uint32(1), protoreflect.Int64Kind: int64(1)}[f.Kind()])
		}
		if v.IsValid() && f.IsList() {
			m.Mutable(f).List().Append(v)
		} else if v.IsValid() {
			m.Set(f, v)
		}
	}
	return m.Interface()
}

func TestEachEpochOfEachCallIsTranslated(t *testing.T) {
	b := branch.Branch{ID: 7}
	stored := func(protoreflect.Name) []byte { return bytes.Repeat([]byte{1}, branch.EpochBytes) }
	seen := func(in protoreflect.Name) []byte { return b.Epoch(stored(in)) }
	expected := func(in protoreflect.Name) []byte {
		if in == "AppendRequest" || in == "SetMembersRequest" || in == "SendOptions" {
			return branch.Condition{Epoch: seen(in), ID: b.ID}.Encode()
		}
		return stored(in)
	}
	for _, service := range []protoreflect.FullName{"KV", "Streams", "Conversations", "Watch"} {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName("vipkv.v1." + service)
		if err != nil {
			t.Fatal(err)
		}
		for methods, i := d.(protoreflect.ServiceDescriptor).Methods(), 0; i < methods.Len(); i++ {
			m := methods.Get(i)
			request := filled(m.Input(), seen)
			if Request(b, request, func(*vipkvpb.RequestId) bool { return false }); !gproto.Equal(request, filled(m.Input(), expected)) {
				t.Errorf("the request of %s: %v", m.Name(), request)
			}
			if m.IsStreamingServer() { // no watch ends with a StreamConflict
				continue
			}
			if answer := Answer(b, filled(m.Output(), stored)); !gproto.Equal(answer.(gproto.Message), filled(m.Output(), seen)) {
				t.Errorf("the answer of %s: %v", m.Name(), answer)
			}
		}
	}
}
