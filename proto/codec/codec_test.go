package codec

import (
	"bytes"
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// generatedTypes returns the messages with generated methods, by name.
func generatedTypes() (types []protoreflect.MessageType) {
	protoregistry.GlobalTypes.RangeMessages(func(t protoreflect.MessageType) bool {
		if _, ok := t.New().Interface().(generated); ok {
			types = append(types, t)
		}
		return true
	})
	slices.SortFunc(types, func(a, b protoreflect.MessageType) int {
		return cmp.Compare(a.Descriptor().FullName(), b.Descriptor().FullName())
	})
	return types
}

// filler sets the fields of messages. If odd is set, some values are empty, extreme or invalid.
type filler struct {
	*rand.Rand
	odd bool
}

func isCold(field protoreflect.FieldDescriptor) bool {
	if field.Message() == nil {
		return false
	}
	t, _ := protoregistry.GlobalTypes.FindMessageByName(field.Message().FullName())
	_, hot := t.Zero().Interface().(generated)
	return !hot
}

func (f filler) fill(m protoreflect.Message) proto.Message {
	fields := m.Descriptor().Fields()
	for _, i := range f.Perm(fields.Len()) { // the last field of a oneof stays
		switch field := fields.Get(i); {
		case field.IsMap() || f.odd && f.IntN(3) == 0:
		case isCold(field) && (!f.odd || f.IntN(8) > 0):
		case field.IsList():
			list := m.Mutable(field).List()
			for range 2 {
				list.Append(f.value(field, list.NewElement()))
			}
		default:
			m.Set(field, f.value(field, m.NewField(field)))
		}
	}
	if f.odd && f.IntN(20) == 0 {
		m.SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 999, protowire.VarintType), 1))
	}
	return m.Interface()
}

func (f filler) value(field protoreflect.FieldDescriptor, zero protoreflect.Value) protoreflect.Value {
	n, text := 1+f.Uint64N(1<<20), "grüße"
	if f.odd && f.IntN(8) == 0 {
		n, text = []uint64{0, 1 << 31, 1 << 62, 1 << 63, math.MaxUint64}[f.IntN(5)], []string{"", "\xff"}[f.IntN(2)]
	}
	switch zero.Interface().(type) {
	case protoreflect.Message:
		f.fill(zero.Message())
		return zero
	case bool:
		return protoreflect.ValueOf(n != 0)
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(n))
	case int32:
		return protoreflect.ValueOf(int32(n))
	case int64:
		return protoreflect.ValueOf(int64(n))
	case uint32:
		return protoreflect.ValueOf(uint32(n))
	case uint64:
		return protoreflect.ValueOf(n)
	case float32:
		return protoreflect.ValueOf(math.Float32frombits(uint32(n) &^ (1 << 30))) // not NaN
	case float64:
		return protoreflect.ValueOf(math.Float64frombits(n &^ (1 << 62)))
	case string:
		return protoreflect.ValueOf(text)
	case []byte:
		return protoreflect.ValueOf([]byte(text))
	}
	panic(field.FullName())
}

func compareEncoding(t *testing.T, m proto.Message) []byte {
	t.Helper()
	want, wantErr := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	got, err := Marshal(m)
	if (err == nil) != (wantErr == nil) || err == nil && (!bytes.Equal(got, want) || Size(m) != len(want)) {
		t.Fatalf("%T{%v}: encoded as %x, %v with the size %d; want %x, %v", m, m, got, err, Size(m), want, wantErr)
	}
	if got, _ = AppendSized([]byte("x"), m, Size(m)); err == nil && string(got) != "x"+string(want) {
		t.Fatalf("%T{%v}: appended as %x, want %x after the x", m, m, got, want)
	}
	return want
}

func compareDecoding(t *testing.T, typ protoreflect.MessageType, b []byte) {
	t.Helper()
	for _, discard := range []bool{false, true} {
		unmarshal := Unmarshal
		if discard {
			unmarshal = UnmarshalKnown
		}
		got, want, input := typ.New().Interface(), typ.New().Interface(), bytes.Clone(b)
		err, wantErr := unmarshal(input, got), proto.UnmarshalOptions{DiscardUnknown: discard}.Unmarshal(b, want)
		clear(input)
		if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Fatalf("%x as %T: got {%v}, %v; want {%v}, %v", b, got, got, err, want, wantErr)
		}
		if err == nil {
			compareEncoding(t, got)
		}
		if !discard {
			if err := UnmarshalAliased(b, got); (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
				t.Fatalf("%x as %T, aliased: got {%v}, %v; want {%v}, %v", b, got, got, err, want, wantErr)
			}
		}
	}
}

// This test also fails if a .proto file has a field that the generated methods lack: run make proto.
func TestOrdinaryMessagesUseTheGeneratedCode(t *testing.T) {
	types, f := generatedTypes(), filler{Rand: rand.New(rand.NewPCG(1, 1))}
	if len(types) == 0 {
		t.Fatal("no message has generated methods")
	}
	for _, typ := range types {
		for range 30 {
			m := f.fill(typ.New())
			got := f.fill(typ.New()) // decoding replaces what it holds
			if !unmarshalGenerated(compareEncoding(t, m), got, true) || !proto.Equal(got, m) {
				t.Fatalf("%T{%v} is decoded as {%v}, or by the library", m, m, got)
			}
		}
	}
}

func TestOddAndDamagedMessagesAreTreatedAsByTheLibrary(t *testing.T) {
	f := filler{Rand: rand.New(rand.NewPCG(2, 2)), odd: true}
	for _, typ := range generatedTypes() {
		for range 20 {
			b := compareEncoding(t, f.fill(typ.New()))
			compareDecoding(t, typ, b)
			if len(b) > 0 {
				compareDecoding(t, typ, b[:f.IntN(len(b))])
				compareDecoding(t, typ, slices.Concat(b, b))
				b[f.IntN(len(b))] ^= 1 << f.IntN(8)
				compareDecoding(t, typ, b)
			}
		}
	}
}

func TestInputThatOnlyTheGeneratedCodeAcceptsIsRefused(t *testing.T) {
	for name, b := range map[string]string{
		"a string that is not UTF-8":   "\x12\x01\xff",
		"the same, overwritten":        "\x12\x01\xff\x12\x01a",
		"a number of 65 bits":          "\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x03",
		"a field number of 2^32+1":     "\x88\x80\x80\x80\x80\x01\x01",
		"a group with a different end": "\x73\x7c",
	} {
		if new(vipkvpb.Call).UnmarshalVT([]byte(b)) != nil {
			t.Errorf("%s: the generated code refuses it too", name)
		}
		if Unmarshal([]byte(b), new(vipkvpb.Call)) == nil || UnmarshalKnown([]byte(b), new(vipkvpb.Call)) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

func TestGRPCCarriesSmallAndLargeMessages(t *testing.T) {
	for _, size := range []int{0, 100, 100_000} {
		want := &internalpb.RaftBatch{Messages: []*internalpb.RaftMessage{{Message: bytes.Repeat([]byte("m"), size)}}}
		data, err := GRPC{}.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		got := new(internalpb.RaftBatch)
		err = GRPC{}.Unmarshal(data, got)
		data.Free()
		if err != nil || !proto.Equal(got, want) {
			t.Errorf("a message of %d bytes arrives changed: %v", size, err)
		}
	}
}

func FuzzAgainstTheLibrary(f *testing.F) {
	types, fill := generatedTypes(), filler{Rand: rand.New(rand.NewPCG(3, 3))}
	for i, typ := range types {
		b, err := proto.Marshal(fill.fill(typ.New()))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(uint8(i), b)
	}
	f.Fuzz(func(t *testing.T, i uint8, b []byte) { compareDecoding(t, types[int(i)%len(types)], b) })
}
