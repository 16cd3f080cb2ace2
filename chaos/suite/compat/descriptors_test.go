package compat_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// releaseDescriptors returns the messages and services of the latest release: its API, what its nodes send to each
// other, and what they store. In the directory that tools/checkout.sh writes, this command makes the file:
//
//	protoc -I proto --include_imports -o release.binpb proto/vipkv/v1/*.proto proto/vipkv/node/v1/*.proto
func releaseDescriptors(t *testing.T) *descriptorpb.FileDescriptorSet {
	b, err := os.ReadFile("testdata/release.binpb")
	must(t, err)
	set := &descriptorpb.FileDescriptorSet{}
	must(t, proto.Unmarshal(b, set))
	return set
}

func TestTheMessagesAndCallsOfTheReleaseStay(t *testing.T) {
	for _, fact := range lostFacts(t, releaseDescriptors(t), protoregistry.GlobalFiles) {
		t.Errorf("the release has this, and this build does not: %s", fact)
	}
}

// Each edit gives the release something that this build lacks.
func TestABreakingChangeIsFound(t *testing.T) {
	type file = *descriptorpb.FileDescriptorProto
	first := func(f file) *descriptorpb.FieldDescriptorProto { return f.MessageType[0].Field[0] }
	for name, edit := range map[string]func(file){
		"name":   func(f file) { first(f).Name = new("other") },
		"number": func(f file) { first(f).Number = new(int32(999)) },
		"type":   func(f file) { first(f).Type = descriptorpb.FieldDescriptorProto_TYPE_DOUBLE.Enum() },
		"list":   func(f file) { first(f).Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum() },
		"message": func(f file) {
			f.MessageType = append(f.MessageType, &descriptorpb.DescriptorProto{Name: new("Other")})
		},
		"enum value": func(f file) { f.EnumType[0].Value[1].Number = new(int32(999)) },
		"method":     func(f file) { f.Service[0].Method[0].Name = new("Other") },
		"streaming":  func(f file) { f.Service[0].Method[0].ServerStreaming = new(true) },
	} {
		set := releaseDescriptors(t)
		edit(set.File[slices.IndexFunc(set.File, func(f file) bool { return f.GetName() == "vipkv/v1/admin.proto" })])
		if lost := lostFacts(t, set, protoregistry.GlobalFiles); len(lost) == 0 {
			t.Errorf("a change of the %s was not found", name)
		}
	}
}

// lostFacts returns the facts that are true of old and not of current.
func lostFacts(t *testing.T, old *descriptorpb.FileDescriptorSet, current *protoregistry.Files) (lost []string) {
	files, err := protodesc.NewFiles(old)
	must(t, err)
	now := factsOf(current)
	for fact := range factsOf(files) {
		if !now[fact] {
			lost = append(lost, fact)
		}
	}
	slices.Sort(lost)
	return lost
}

// facts is a set of statements about descriptors. A client, another node or stored data relies on each.
type facts map[string]bool

func factsOf(files *protoregistry.Files) facts {
	all := facts{}
	for file := range files.RangeFiles {
		all.addTypes(file.Messages(), file.Enums())
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				m := methods.Get(j)
				all.add("rpc %s(%s, stream %t) returns (%s, stream %t)", m.FullName(),
					m.Input().FullName(), m.IsStreamingClient(), m.Output().FullName(), m.IsStreamingServer())
			}
		}
	}
	return all
}

func (all facts) add(format string, args ...any) { all[fmt.Sprintf(format, args...)] = true }

func (all facts) addTypes(messages protoreflect.MessageDescriptors, enums protoreflect.EnumDescriptors) {
	for i := range enums.Len() {
		e := enums.Get(i)
		for j := range e.Values().Len() {
			all.add("enum %s: %s = %d", e.FullName(), e.Values().Get(j).Name(), e.Values().Get(j).Number())
		}
	}
	for i := range messages.Len() {
		m := messages.Get(i)
		all.add("message %s", m.FullName())
		all.addTypes(m.Messages(), m.Enums())
		for j := range m.Fields().Len() {
			f := m.Fields().Get(j)
			var oneof protoreflect.Name
			if o := f.ContainingOneof(); o != nil {
				oneof = o.Name()
			}
			all.add("field %s = %d: %v %v %s, JSON name %s, oneof %q", f.FullName(), f.Number(), f.Cardinality(),
				f.Kind(), protodesc.ToFieldDescriptorProto(f).GetTypeName(), f.JSONName(), oneof)
		}
	}
}
