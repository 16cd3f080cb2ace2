// Command rpcpage writes the manual's page of RPCs. It reads protoc's descriptor set of the public .proto files, with
// their comments, from standard input.
//
// How to run it: make reference.
package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/vipkv/vipkv/proto/authz"
)

const introduction = `# RPCs

<!-- Written by make reference from the .proto files. Do not edit. -->

These are the gRPC services of the client port, in the package ` + "`vipkv.v1`" + `. The .proto files describe the fields of their messages.
Each unary method is also [a route of the HTTP API](../develop/http.md#all-other-calls).

The column "callers" names the kinds of [credentials](../tenants/permissions.md) that may call a method. A tenant's role can restrict that further.
`

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "rpcpage:", err)
		os.Exit(1)
	}
}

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
	var services []protoreflect.ServiceDescriptor
	for f := range files.RangeFiles {
		for i := range f.Services().Len() {
			services = append(services, f.Services().Get(i))
		}
	}
	slices.SortFunc(services, func(a, b protoreflect.ServiceDescriptor) int { return cmp.Compare(a.Name(), b.Name()) })
	var page strings.Builder
	page.WriteString(introduction + "\n")
	for _, s := range services {
		fmt.Fprintf(&page, "- [%s](#%s)\n", s.Name(), strings.ToLower(string(s.Name())))
	}
	for _, s := range services {
		if err := writeService(&page, s); err != nil {
			return err
		}
	}
	_, err = io.WriteString(out, page.String())
	return err
}

func writeService(page *strings.Builder, s protoreflect.ServiceDescriptor) error {
	fmt.Fprintf(page, "\n## %s\n\n%s See [%s](../../proto/%[3]s).\n\n", s.Name(), comment(s), s.ParentFile().Path())
	page.WriteString("| method | request, answer | callers | description |\n|---|---|---|---|\n")
	rules := authz.Rules()
	for i := range s.Methods().Len() {
		m := s.Methods().Get(i)
		name := fmt.Sprintf("/%s/%s", s.FullName(), m.Name())
		roles, err := callers(rules[name], name)
		if err != nil {
			return err
		}
		fmt.Fprintf(page, "| `%s` | %s, %s | %s | %s |\n", m.Name(), message(m.Input(), m.IsStreamingClient()),
			message(m.Output(), m.IsStreamingServer()), strings.Join(roles, ", "), strings.ReplaceAll(comment(m), "|", `\|`))
	}
	return nil
}

func message(m protoreflect.MessageDescriptor, streaming bool) string {
	if streaming {
		return fmt.Sprintf("stream of `%s`", m.Name())
	}
	return fmt.Sprintf("`%s`", m.Name())
}

// callers returns the names of the roles that a rule permits.
func callers(rule authz.Rule, method string) (names []string, err error) {
	for _, role := range []authz.Role{authz.RoleTenant, authz.RoleAdmin, authz.RoleBackup, authz.RoleViewer} {
		p, err := authz.NewPrincipal(0, role)
		if role == authz.RoleTenant {
			p, err = authz.NewPrincipal(1, role)
		}
		if err != nil {
			return nil, err
		}
		if rule.Check(p, method) == nil {
			names = append(names, role.String())
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("nobody may call %s; add its service to authz.Rules", method)
	}
	return names, nil
}

// comment returns the comments of a declaration on one line.
func comment(d protoreflect.Descriptor) string {
	at := d.ParentFile().SourceLocations().ByDescriptor(d)
	return strings.Join(strings.Fields(at.LeadingComments+" "+at.TrailingComments), " ")
}
