package admission

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/credential"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/token"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// These bound the size of an audit record.
const (
	detailsMax     = 16
	detailBytesMax = 64
)

// Auditor keeps the audit record; see audit.Log.
type Auditor interface {
	// Begin records a change before it runs. After an error, the change must not run.
	Begin(ctx context.Context, a act.Act, mends bool) (uint64, error)
	// Record records an act, and does not block.
	Record(act.Act)
}

// beginRecord describes an administrative request for the audit record. It stores that of a change before it returns.
func (s *Share) beginRecord(request any) (err error) {
	m, ok := request.(gproto.Message)
	if !ok || s.control.cfg.Audit == nil || s.act != nil {
		return nil
	}
	a := s.describe(act.Admin)
	a.Details = map[string]string{}
	addDetails(a.Details, "", m.ProtoReflect())
	field := "tenant"
	if a.Details[field] == "" && strings.Contains(a.Name, "Tenant") {
		field = "name"
	}
	a.Tenant = a.Details[field]
	delete(a.Details, field)
	if chosen, ok := a.Details["tenants.name"]; ok {
		a.Tenant = chosen
		delete(a.Details, "tenants.name")
	}
	if named, ok := m.(interface{ GetTenantId() uint32 }); ok {
		a.TenantID = proto.TenantID(named.GetTenantId())
	}
	noteSource(&a, m)
	if s.act = &a; !s.Rule.Bulk {
		// Begin has a timeout of its own.
		started := a
		started.Details = maps.Clone(a.Details)
		a.Of, err = s.control.cfg.Audit.Begin(context.Background(), started, s.Rule.Mends)
	}
	return err
}

// noteErasure makes a tenant's call of EraseUser an audited one. Its steps are counted, so that a tenant cannot flood the
// log. The record names no user, because it outlives the erasure.
func (s *Share) noteErasure(request any) {
	switch request.(type) {
	case *vipkvpb.EraseUserRequest, *vipkvpb.EraseUserBeforeRequest:
		if s.control.cfg.Audit != nil && s.act == nil {
			s.act = new(s.describe(act.Bulk))
			s.act.User = ""
		}
	}
}

// noteAnswer adds the id of what a call has made to its record.
func (s *Share) noteAnswer(answer any) {
	switch m := answer.(type) {
	case *vipkvpb.CreateTenantResponse:
		s.act.TenantID = proto.TenantID(m.GetTenant().GetId())
		s.act.Details["id"], _ = credential.KeyIDOf(m.Credential)
	case *vipkvpb.CreateCredentialResponse:
		s.act.Details["id"] = m.GetInfo().GetId()
	case *vipkvpb.AddTokenKeyResponse:
		s.act.Details["id"] = m.GetKey().GetId()
	case *vipkvpb.Tenant:
		s.act.TenantID = proto.TenantID(m.GetId())
	}
}

// endRecord records the outcome of an administrative call, or a denial. The text of an error may name a tenant's keys,
// so a record has only the code.
func (s *Share) endRecord(code codes.Code) {
	if s.act == nil {
		s.recordDenial(code)
		return
	}
	a := *s.act
	if a.Outcome = code.String(); s.Rule.Bulk {
		a.Kind = act.Bulk
	}
	s.control.cfg.Audit.Record(a)
}

// RecordRefusal records an error that ends only a part of a call, if it refuses access. It is safe for concurrent use.
func (s *Share) RecordRefusal(err error) { s.recordDenial(status.Code(rpcerr.Encode(err))) }

func (s *Share) recordDenial(code codes.Code) {
	if s.control.cfg.Audit == nil || code != codes.Unauthenticated && code != codes.PermissionDenied {
		return
	}
	if code == codes.Unauthenticated && s.Principal.User() != "" {
		return // the call was admitted, and has outlasted its user's token, as each watch of a device does
	}
	a := s.describe(act.Denial)
	a.Outcome = code.String()
	if policy := cmp.Or(s.Principal, s.refused).Policy(); policy != nil {
		a.Details = map[string]string{"role": detail(policy.Access().Role)}
	}
	s.control.cfg.Audit.Record(a)
}

// describe returns an act with the call's method and caller.
func (s *Share) describe(kind act.Kind) act.Act {
	caller := cmp.Or(s.Principal, s.refused)
	a := act.Act{Kind: kind, Name: detail(path.Base(s.call.Method)), TenantID: caller.Tenant(),
		User: s.control.cfg.Quotas.Pseudonym(caller.Tenant(), caller.User())}
	if role := caller.Role(); role != 0 {
		a.Role = role.String()
	}
	if parts, err := credential.Parse(s.call.Credential); err == nil {
		a.Credential = parts.KeyID
	} else if a.Role != "" {
		if t, err := token.Parse(s.call.Credential); err == nil {
			a.Credential = detail(t.KeyID())
		}
	}
	if s.call.From != nil {
		a.From = s.call.From.Conn.RemoteAddr().String()
	}
	return a
}

// addDetails adds a message's numbers and switches, and the strings that auditedFields allows. It never adds bytes.
func addDetails(details map[string]string, prefix string, m protoreflect.Message) {
	add := func(name string, value any) {
		if len(details) < detailsMax {
			details[prefix+name] = detail(fmt.Sprint(value))
		}
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		name, v := string(f.Name()), m.Get(f)
		switch {
		case !m.Has(f) || f.Kind() == protoreflect.BytesKind:
		case f.IsMap() && slices.Contains([]string{"values", "require", "leaders"}, name): // settings and policies
			v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				add(name+"."+detail(k.String()), v)
				return len(details) < detailsMax
			})
		case f.IsList() && name == "defaults": // settings
			for j := range min(v.List().Len(), detailsMax) {
				add("values."+detail(v.List().Get(j).String()), "default")
			}
		case f.IsList() || f.IsMap():
		case f.Message() != nil:
			if prefix == "" {
				addDetails(details, name+".", v.Message())
			}
		case f.Kind() != protoreflect.StringKind || slices.Contains(auditedFields(), f.Name()):
			add(name, v)
		}
	}
}

// detail shortens a caller's text, and hides what looks like a secret. Names of methods have no digits or underscores,
// and are shorter than a secret.
func detail(text string) string {
	if len(text) >= credential.SecretLength || strings.ContainsAny(text, "_0123456789") {
		text = credential.Hide(text)
	}
	return strings.ToValidUTF8(text[:min(len(text), detailBytesMax)], "?")
}
