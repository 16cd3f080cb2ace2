package gateway

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// fillDates sets each client_id_ms that a message can contain, and returns their number. outer has the enclosing messages.
func fillDates(m protoreflect.Message, outer ...protoreflect.FullName) (dates int) {
	if slices.Contains(outer, m.Descriptor().FullName()) {
		return 0
	}
	outer = append(outer, m.Descriptor().FullName())
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.Name() == "client_id_ms":
			m.Set(f, protoreflect.ValueOfInt64(1))
			dates++
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			dates += fillDates(m.Mutable(f).List().AppendMutable().Message(), outer...)
		default:
			dates += fillDates(m.Mutable(f).Message(), outer...)
		}
	}
	return dates
}

// Under a lead, a request whose dates are left out is always refused.
func TestEachDateOfEachRequestGetsTheLead(t *testing.T) {
	found := 0
	for _, file := range []protoreflect.FileDescriptor{
		vipkvpb.File_vipkv_v1_kv_proto, vipkvpb.File_vipkv_v1_streams_proto, vipkvpb.File_vipkv_v1_conversations_proto,
	} {
		methods := file.Services().Get(0).Methods()
		for i := range methods.Len() {
			request, err := protoregistry.GlobalTypes.FindMessageByName(methods.Get(i).Input().FullName())
			if err != nil {
				t.Fatal(err)
			}
			eachDate(request.New().Interface(), func(*int64) {}) // any part may be absent
			full, got := request.New(), 0
			want := fillDates(full)
			if eachDate(full.Interface(), func(ms *int64) { got += int(*ms) }); got != want {
				t.Errorf("%s has %d dates, but %d get the lead", methods.Get(i).Name(), want, got)
			}
			found += want
		}
	}
	if found == 0 {
		t.Error("no request has a date")
	}
}
