// Command codecgen is the plug-in of protoc that generates the code behind package proto/codec.
//
// It runs vtprotobuf on the messages in the list hot. vtprotobuf alone would generate whole files, which takes long to
// compile. It also checks no UTF-8 and always keeps unknown fields, so codecgen adds a method that tells whether the
// generated code and the protobuf library agree about a message (plain.go).
package main

import (
	"errors"
	"fmt"
	"slices"

	_ "github.com/planetscale/vtprotobuf/features/marshal"
	_ "github.com/planetscale/vtprotobuf/features/size"
	_ "github.com/planetscale/vtprotobuf/features/unmarshal"
	"github.com/planetscale/vtprotobuf/generator"
	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// hot lists the messages that are encoded or decoded for each small call, or for each row of a load.
// A field that holds any other message is cold:
// if it is set, the library handles the whole message. The generated methods of a public message are a part of the API,
// so a message of vipkv.v1 cannot leave the list.
func hot() []protoreflect.FullName {
	return slices.Concat(aliased(), names("vipkv.v1",
		"Calls", "Call", "Answers", "Answer", "RequestId", "GetRequest", "GetResponse", "PutRequest", "PutResponse",
		"Record", "LabelSet", "HeadResponse", "AppendRequest", "AppendResponse", "ReadRequest", "ReadResponse",
		"Member", "SendRequest", "SendOptions", "SendResponse", "HistoryRequest", "HistoryResponse", "InboxRequest", "InboxResponse", "Conversation",
		"SubscribeResponse", "WatchEvent", "Change", "Badge", "HistoryFilter", "Thread",
		"Annotation", "AnnotationSet", "AnnotationChange", "AnnotateRequest", "AnnotateResponse",
		"LoadRequest", "LoadedStream", "Item", "MemberState", "SeqRange", "Notice",
	), names("vipkv.node.v1",
		"ExecuteRequest", "ExecuteResponse", "NamedMessage", "ExecuteAllRequest", "ExecuteAllResponse", "InboxPartResponse", "InboxEntry",
		"InboxPartRequest", "IndexRequest", "IndexResponse", "IndexEntry", "LedInboxRequest", "LedInbox",
		"SeqSpan", "RecordSearch", "FilterRequest", "FilterResponse", "RepliesRequest", "RepliesResponse",
		"RaftBatch", "RaftMessage", "PollRequest", "PollResponse", "ChangePush", "BackupRows",
	))
}

// aliased lists the hot messages that also get UnmarshalVTUnsafe, which does not copy bytes.
func aliased() []protoreflect.FullName {
	return names("vipkv.node.v1", "Command", "WriteCommand", "WritesCommand")
}

func names(pkg protoreflect.FullName, messages ...protoreflect.Name) (full []protoreflect.FullName) {
	for _, m := range messages {
		full = append(full, pkg.Append(m))
	}
	return full
}

func main() {
	protogen.Options{}.Run(func(p *protogen.Plugin) error {
		keep(p, hot())
		all, err := removeColdFields(p)
		if err != nil {
			return err
		}
		if len(all) != len(hot()) {
			return errors.New("the list of hot messages has one that does not exist, is nested, or is listed twice")
		}
		generator.RegisterFeature("plain",
			func(f *generator.GeneratedFile) generator.FeatureGenerator { return plain{f, all} })
		if err := generate(p, "marshal", "size", "unmarshal", "plain"); err != nil {
			return err
		}
		keep(p, aliased())
		for _, f := range p.Files {
			f.GeneratedFilenamePrefix += "_aliased"
		}
		return generate(p, "unmarshal_unsafe")
	})
}

func generate(p *protogen.Plugin, features ...string) error {
	g, err := generator.NewGenerator(p, features, &generator.Config{})
	if err == nil {
		g.Generate()
	}
	return err
}

// keep removes all other messages from the files.
func keep(p *protogen.Plugin, messages []protoreflect.FullName) {
	for _, f := range p.Files {
		f.Messages = slices.DeleteFunc(f.Messages,
			func(m *protogen.Message) bool { return !slices.Contains(messages, m.Desc.FullName()) })
		for _, m := range f.Messages {
			m.Messages = nil
		}
	}
}

// isCold reports whether a field is a map, or holds a message that is not hot.
func isCold(f *protogen.Field) bool {
	return f.Message != nil && !slices.Contains(hot(), f.Message.Desc.FullName())
}

// removeColdFields hides the cold fields from vtprotobuf, whose decoder then treats them as unknown. It returns all
// fields of each message.
func removeColdFields(p *protogen.Plugin) (map[*protogen.Message][]*protogen.Field, error) {
	all := map[*protogen.Message][]*protogen.Field{}
	for _, f := range p.Files {
		for _, m := range f.Messages {
			all[m] = slices.Clone(m.Fields)
			m.Fields = slices.DeleteFunc(m.Fields, isCold)
			for _, o := range m.Oneofs {
				o.Fields = slices.DeleteFunc(o.Fields, isCold)
			}
		}
	}
	for m := range all {
		if depth(m, 0) > len(all) {
			return nil, fmt.Errorf("%s is recursive, and the generated code does not limit the depth", m.Desc.FullName())
		}
	}
	return all, nil
}

// depth returns how deeply messages can nest in m, which lies at the given level. It stops above len(hot()).
func depth(m *protogen.Message, level int) int {
	deepest := level
	for _, f := range m.Fields {
		if f.Message != nil && deepest <= len(hot()) {
			deepest = max(deepest, depth(f.Message, level+1))
		}
	}
	return deepest
}
