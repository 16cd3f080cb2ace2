package rpcerr

import (
	"errors"
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Every case of ErrorDetail keeps its fields when it is sent over the wire, wrapped or not.
func TestRoundTrip(t *testing.T) {
	kinds := (&vipkvpb.ErrorDetail{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	for i := range kinds.Len() {
		field := kinds.Get(i)
		d := &vipkvpb.ErrorDetail{}
		m := d.ProtoReflect().Mutable(field).Message()
		for j := range m.Descriptor().Fields().Len() {
			f := m.Descriptor().Fields().Get(j)
			switch {
			case f.IsList():
			case f.Kind() == protoreflect.StringKind:
				m.Set(f, protoreflect.ValueOfString("text"))
			case f.Kind() == protoreflect.Uint64Kind:
				m.Set(f, protoreflect.ValueOfUint64(7))
			case f.Kind() == protoreflect.Int64Kind:
				m.Set(f, protoreflect.ValueOfInt64(7))
			}
		}
		err := FromDetail(d)
		if err == nil {
			t.Fatalf("%s is not in the table", field.Name())
		}
		got := Decode(Encode(fmt.Errorf("put: %w", err)))
		var e Error
		if !errors.As(got, &e) {
			t.Fatalf("%s: decoded to %T", field.Name(), got)
		}
		if fmt.Sprintf("%T", e) != fmt.Sprintf("%T", err) || !proto.Equal(e.Detail(), d) {
			t.Errorf("%s: got %T %v", field.Name(), e, e.Detail())
		}
		if e.Error() == "" {
			t.Errorf("%s: no text", field.Name())
		}
	}
}

func TestPlainErrorsPass(t *testing.T) {
	if Encode(nil) != nil || Decode(nil) != nil {
		t.Fatal("nil must stay nil")
	}
	plain := errors.New("x")
	if Decode(plain) != plain {
		t.Fatal("a plain error must pass Decode unchanged")
	}
}

func TestTexts(t *testing.T) {
	const now = 1_800_000_000_000
	outside := func(issued int64, clientID bool) error {
		return &RequestOutsideWindowError{RequestOutsideWindow: &vipkvpb.RequestOutsideWindow{
			NowMs: now, IssuedMs: issued, AgeMaxMs: 600_000, AheadMaxMs: 1000, ClientId: clientID}}
	}
	conflict := func(epoch string) error {
		return &StreamConflictError{StreamConflict: &vipkvpb.StreamConflict{Reason: "x", Epoch: []byte(epoch)}}
	}
	for _, c := range []struct {
		err  error
		want string
	}{
		{outside(now-700_000, false), "not executed: the request id was issued 700 s before the cluster's time, " +
			"2027-01-15T08:00:00Z; the limit is 600 s"},
		{outside(now-700_000, true), "not appended: a client id was issued 700 s before the cluster's time, " +
			"2027-01-15T08:00:00Z; the limit is 600 s: look for the id in the stream, and append the record " +
			"without the time if it is not there"},
		{outside(now+5000, true), "not appended: a client id was issued 5 s after the cluster's time, " +
			"2027-01-15T08:00:00Z; the limit is 1 s: send the time at which the id was made, from a correct clock"},
		{conflict("e"), "stream conflict: x (last sequence number 0)"},
		{conflict(""), "stream conflict: x"}, // a stream that does not exist has no last number
	} {
		if c.err.Error() != c.want {
			t.Errorf("%q, want %q", c.err, c.want)
		}
	}
}
