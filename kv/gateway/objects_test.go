package gateway

import (
	"bytes"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// objectBytes is the charge of admission for one object.
const objectBytes = 128

// A Commit of 4 MiB with two million empty mutations was decoded to 300 MB before it was refused, and only its 4 MiB
// were charged.
func TestEmptyPartsAreCharged(t *testing.T) {
	s := serve(t)
	kv := vipkvpb.NewKVClient(s.dial())
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer tenant1")
	var charged int64
	s.kv.committing = func() { charged, _ = s.control.Held() }
	commit := func(n int) error {
		// Encoding millions of messages could take longer than the server waits, so this repeats the bytes of one.
		one, _ := gproto.Marshal(&vipkvpb.CommitRequest{Mutations: []*vipkvpb.Mutation{{}}})
		r := &vipkvpb.CommitRequest{}
		r.ProtoReflect().SetUnknown(slices.Repeat(one, n))
		_, err := kv.Commit(ctx, r)
		charged -= int64(gproto.Size(r))
		return rpcerr.Decode(err)
	}
	var large *rpcerr.TooLargeError
	if err := commit(2_000_000); !errors.As(err, &large) {
		t.Errorf("two million empty mutations: %v", err)
	}
	const largest = 100_000
	if err := commit(largest); err != nil || charged != largest*objectBytes {
		t.Errorf("%d bytes are charged for %d objects, %v", charged, largest, err)
	}
	var second error
	s.kv.committing = func() {
		s.kv.committing = func() {}
		second = commit(130_000)
	}
	var throttled *rpcerr.ThrottledError
	if err := commit(130_000); err != nil || !errors.As(second, &throttled) {
		t.Errorf("%v; while it was worked on, another got %v", err, second)
	}
	s.until("nothing is held", func() bool {
		ofRequests, _ := s.control.Held()
		return ofRequests == 0
	})
}

// nestedGroups returns an unknown field that consists of groups, nested to the given depth.
func nestedGroups(depth int) []byte {
	return append(bytes.Repeat(protowire.AppendTag(nil, 15, protowire.StartGroupType), depth),
		bytes.Repeat(protowire.AppendTag(nil, 15, protowire.EndGroupType), depth)...)
}

// The decoder skips nested groups by recursion. The stack stays large until several garbage collections have run.
func TestNestedGroupsGrowNoStacks(t *testing.T) {
	const streams = 200
	stacks := func() int64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.StackInuse)
	}
	for name, attack := range map[string]func(*served, *grpc.ClientConn){
		"on a pipe": func(s *served, conn *grpc.ClientConn) {
			calls := &vipkvpb.Calls{Calls: []*vipkvpb.Call{{Id: 1, Method: "/x"}}}
			calls.Calls[0].ProtoReflect().SetUnknown(nestedGroups(9900))
			p := s.pipe(conn, "tenant1")
			_ = p.Send(calls) // may be refused
			_, _ = p.Recv()
		},
		"without a credential": func(s *served, conn *grpc.ClientConn) {
			request := &healthpb.HealthCheckRequest{}
			request.ProtoReflect().SetUnknown(nestedGroups(2040))
			if w, err := healthpb.NewHealthClient(conn).Watch(s.t.Context(), request); err == nil {
				_, _ = w.Recv() // may be refused
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t)
			heap()
			before := stacks()
			var conn *grpc.ClientConn
			for i := range streams {
				if i%14 == 0 { // stays within the bytes that an anonymous connection may send at once
					conn = s.dial()
				}
				attack(s, conn)
			}
			if grown := stacks() - before; grown > streams*64<<10 {
				t.Errorf("%d small requests hold %d MiB of stacks", streams, grown>>20)
			}
		})
	}
}

func TestCountObjects(t *testing.T) {
	key := []byte("k")
	for _, c := range []struct {
		message gproto.Message
		want    int
	}{
		{&vipkvpb.PutRequest{Key: key, Value: bytes.Repeat(key, 1000)}, 0},
		{&vipkvpb.PutRequest{Key: key, RequestId: &vipkvpb.RequestId{}}, 1},
		{&vipkvpb.BatchGetRequest{Keys: [][]byte{nil, key, nil}}, 3},
		{&vipkvpb.AppendRequest{Stream: key, Records: []*vipkvpb.Record{{}, {Body: key}}}, 2},
		{&vipkvpb.ListRangesResponse{Ranges: []*vipkvpb.RangeInfo{{Replicas: []*vipkvpb.ReplicaInfo{{}, {}}}, {}}}, 4},
	} {
		encoded, err := gproto.Marshal(c.message)
		if err != nil {
			t.Fatal(err)
		}
		of := newShape(c.message.ProtoReflect().Descriptor())
		if n, err := countObjects(encoded, of); n != c.want || err != nil {
			t.Errorf("%v has %d objects, want %d", c.message, n, c.want)
		}
		if n, _ := countObjects(append(encoded, 0xff), of); n != c.want {
			t.Errorf("%v with a broken end has %d objects, want %d", c.message, n, c.want)
		}
		if n := testing.AllocsPerRun(10, func() { countObjects(encoded, of) }); n != 0 {
			t.Errorf("counting the objects of %v allocates %v times", c.message, n)
		}
	}
}

// The objects of requests are no larger than their charge and not deeply nested. No list is packed: countObjects would
// count it as one object.
func TestObjectsOfRequests(t *testing.T) {
	var check func(m protoreflect.MessageDescriptor, depth int)
	check = func(m protoreflect.MessageDescriptor, depth int) {
		if depth > 4 {
			t.Errorf("%s lies at depth %d", m.FullName(), depth)
			return
		}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if f.IsPacked() {
				t.Errorf("%s is packed", f.FullName())
			}
			if f.Message() != nil && !f.IsMap() {
				checkCharge(t, f)
			}
			if f.IsMap() { // an entry counts as an object, but has no Go type
				f = f.MapValue()
			}
			if f.Message() != nil {
				check(f.Message(), depth+1)
			}
		}
	}
	for _, file := range []protoreflect.FileDescriptor{
		vipkvpb.File_vipkv_v1_kv_proto, vipkvpb.File_vipkv_v1_streams_proto, vipkvpb.File_vipkv_v1_admin_proto,
		vipkvpb.File_vipkv_v1_conversations_proto,
	} {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				check(methods.Get(j).Input(), 0)
			}
		}
	}
}

// checkCharge fails unless many empty messages in a field are charged at least their memory. It also fails if they are
// so large that the largest Commit might not fit into a tenant's share any more.
func checkCharge(t *testing.T, f protoreflect.FieldDescriptor) {
	goType, err := protoregistry.GlobalTypes.FindMessageByName(f.Message().FullName())
	if err != nil {
		t.Fatal(err)
	}
	size, limit := int(reflect.TypeOf(goType.Zero().Interface()).Elem().Size()), objectBytes
	few := []protoreflect.Name{"Record", "SetMembersRequest", "SendRequest", "SendOptions", "MemberState"}
	if slices.Contains(few, f.Message().Name()) { // a Commit has only 10,000 of them, or none
		limit += 48
	}
	empty := protowire.AppendBytes(protowire.AppendTag(nil, f.Number(), protowire.BytesType), nil)
	n, err := countObjects(slices.Repeat(empty, objectBytes), newShape(f.ContainingMessage()))
	if err != nil || n < size || size > limit {
		t.Errorf("%s takes %d bytes, and is charged %d, %v", f.FullName(), size, n, err)
	}
}
