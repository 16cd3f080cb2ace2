package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/planetscale/vtprotobuf/generator"
	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// plain generates the method PlainVT. It returns false if vtprotobuf and the protobuf library could differ about a
// message. That is so if the message has one of these:
//   - an unknown field, which the library checks more strictly, and may have to discard
//   - a string that is not UTF-8, which the library refuses
//   - a varint of ten bytes, in which the library refuses surplus bits
//   - a negative float, because vtprotobuf omits -0
//   - a cold field, for which there is no generated code
type plain struct {
	*generator.GeneratedFile
	fields map[*protogen.Message][]*protogen.Field // with the cold ones
}

// GenerateFile implements generator.FeatureGenerator.
func (p plain) GenerateFile(file *protogen.File) bool {
	for _, m := range file.Messages {
		p.P("// PlainVT reports whether the other VT methods treat m as the protobuf library does. See package codec.")
		p.P("func (m *", m.GoIdent, ") PlainVT() bool {")
		p.P("if m == nil {\nreturn true\n}")
		for _, f := range p.fields[m] {
			p.field(f)
		}
		p.P("return len(m.unknownFields) == 0\n}\n")
		p.guard(m)
	}
	return len(file.Messages) > 0
}

func (p plain) field(f *protogen.Field) {
	get := "m.Get" + f.GoName + "()"
	switch {
	case isCold(f) && f.Desc.Cardinality() == protoreflect.Repeated:
		p.P("if len(", get, ") > 0 {\nreturn false\n}")
	case f.Message != nil && f.Oneof != nil && !f.Oneof.Desc.IsSynthetic():
		value, condition := "_", "ok"
		if !isCold(f) {
			value, condition = "o", fmt.Sprintf("ok && (o == nil || o.%s == nil || !o.%[1]s.PlainVT())", f.GoName)
		}
		p.P("if ", value, ", ok := m.", f.Oneof.GoName, ".(*", f.GoIdent, "); ", condition, " {\nreturn false\n}")
	case isCold(f):
		p.P("if ", get, " != nil {\nreturn false\n}")
	case p.differs(f, get) == "":
	case f.Desc.IsList():
		p.P("for _, v := range ", get, " {\nif ", p.differs(f, "v"), " {\nreturn false\n}\n}")
	default:
		p.P("if ", p.differs(f, get), " {\nreturn false\n}")
	}
}

// differs returns the condition under which the value v of a field is not plain, or "" if all values are.
func (p plain) differs(f *protogen.Field, v string) string {
	switch f.Desc.Kind() {
	case protoreflect.MessageKind:
		return fmt.Sprintf("v := %s; v != nil && !v.PlainVT()", v)
	case protoreflect.StringKind:
		return fmt.Sprintf("!%s(%s)", p.Ident("unicode/utf8", "ValidString"), v)
	case protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.EnumKind:
		return v + " < 0"
	case protoreflect.Uint64Kind:
		return v + " >= 1<<63"
	case protoreflect.Sint64Kind:
		return fmt.Sprintf("v := %s; v >= 1<<62 || v < -1<<62", v)
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return fmt.Sprintf("%s(float64(%s))", p.Ident("math", "Signbit"), v)
	}
	return ""
}

// guard generates a function that stops compiling when the message gets a field. Otherwise a merge of generated files
// could yield a codec that omits the field.
func (p plain) guard(m *protogen.Message) {
	var values []string
	for _, f := range p.fields[m] {
		name := f.GoName
		if f.Oneof != nil && !f.Oneof.Desc.IsSynthetic() {
			name = f.Oneof.GoName
		}
		if !slices.Contains(values, "m."+name) {
			values = append(values, "m."+name)
		}
	}
	p.P("// If this does not compile, run make proto.")
	p.P("func _(m *", m.GoIdent, ") {")
	p.P("_ = &", m.GoIdent, "{", p.Ident("google.golang.org/protobuf/runtime/protoimpl", "MessageState"), "{}, ",
		strings.Join(values, ", "), ", nil, 0}\n}\n")
}
