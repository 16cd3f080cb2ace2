// Command openapi writes the OpenAPI description of the HTTP API. It reads protoc's descriptor set of the public .proto
// files, with their comments, from standard input. plain.yaml describes the routes that are not methods.
//
// How to run it: make openapi.
package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

//go:embed plain.yaml
var plain []byte

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "openapi:", err)
		os.Exit(1)
	}
}

type object = map[string]any

// description collects the paths and the schemas of the file.
type description struct{ paths, schemas object }

func run(in io.Reader, out io.Writer) error {
	encoded, err := io.ReadAll(in)
	if err != nil {
		return err
	}
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(encoded, &set); err != nil {
		return fmt.Errorf("decode the descriptor set: %w", err)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return err
	}
	var file object
	if err := yaml.Unmarshal(plain, &file); err != nil {
		return fmt.Errorf("plain.yaml: %w", err)
	}
	d := description{file["paths"].(object), file["components"].(object)["schemas"].(object)}
	files.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for methods, j := f.Services().Get(i).Methods(), 0; j < methods.Len(); j++ {
				d.addMethod(methods.Get(j))
			}
		}
		return true
	})
	detail, err := files.FindDescriptorByName("vipkv.v1.ErrorDetail")
	if err != nil {
		return err
	}
	d.message(detail.(protoreflect.MessageDescriptor))
	e := json.NewEncoder(out)
	e.SetIndent("", " ")
	e.SetEscapeHTML(false)
	return e.Encode(file)
}

func (d description) addMethod(m protoreflect.MethodDescriptor) {
	if m.IsStreamingClient() || m.IsStreamingServer() {
		return
	}
	content := func(message protoreflect.MessageDescriptor) object {
		return object{"application/json": object{"schema": d.message(message)}}
	}
	service := m.Parent()
	d.paths[fmt.Sprintf("/%s/%s", service.FullName(), m.Name())] = object{"post": describe(m, object{
		"operationId": fmt.Sprintf("%s_%s", service.Name(), m.Name()), "tags": []any{service.Name()},
		"requestBody": object{"content": content(m.Input())},
		"responses": object{"200": object{"description": "OK", "content": content(m.Output())},
			"default": object{"$ref": "#/components/responses/Error"}},
	})}
}

// message adds the schema of a message, and returns a reference to it.
func (d description) message(m protoreflect.MessageDescriptor) object {
	name := strings.TrimPrefix(string(m.FullName()), "vipkv.v1.")
	if d.schemas[name] == nil {
		properties := object{}
		d.schemas[name] = describe(m, object{"type": "object", "properties": properties})
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			properties[f.JSONName()] = describe(f, d.field(f))
		}
	}
	return object{"$ref": "#/components/schemas/" + name}
}

func (d description) field(f protoreflect.FieldDescriptor) object {
	switch {
	case f.IsMap():
		return object{"type": "object", "additionalProperties": d.value(f.MapValue())}
	case f.IsList():
		return object{"type": "array", "items": d.value(f)}
	}
	return d.value(f)
}

// value returns the schema of one value of a field.
func (d description) value(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return d.message(f.Message())
	case protoreflect.EnumKind:
		var names []any
		for i := range f.Enum().Values().Len() {
			names = append(names, f.Enum().Values().Get(i).Name())
		}
		return object{"type": "string", "enum": names}
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.StringKind:
		return object{"type": "string"}
	case protoreflect.BytesKind:
		return object{"type": "string", "format": "byte"}
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		// JSON has no numbers for these three values, so protobuf writes them as strings.
		return object{"oneOf": []any{object{"type": "number"},
			object{"type": "string", "enum": []any{"NaN", "Infinity", "-Infinity"}}}}
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return object{"type": "integer", "format": "int32"}
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return object{"type": "integer", "format": "uint32"}
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return object{"type": "string", "format": "uint64"}
	}
	return object{"type": "string", "format": "int64"}
}

// describe adds the comments of a declaration to o.
func describe(declared protoreflect.Descriptor, o object) object {
	at := declared.ParentFile().SourceLocations().ByDescriptor(declared)
	if text := strings.Join(strings.Fields(at.LeadingComments+" "+at.TrailingComments), " "); text != "" {
		o["description"] = text
	}
	return o
}
