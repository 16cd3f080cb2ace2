package admission

import (
	"path"

	"google.golang.org/grpc/status"
	gproto "google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/vipkv/vipkv/proto/credential"
)

// auditedFields returns the names of the request fields that the log may show. They identify the target of an
// administrative call. Keys, values and secrets are not among them.
func auditedFields() []protoreflect.Name {
	return []protoreflect.Name{"name", "tenant", "job", "node_id", "store_id", "range_id",
		"id", "by", "key_service", "admin", "undo", "down_for_ms", "role", "valid_ms",
		"for_new_tenants", "units_per_second", "reserved_units_per_second", "storage_bytes", "weight", "history_ms"}
}

// audit logs a call that changes the cluster: the method, its target, the credential's id, the caller's address and
// the outcome. err is the error that the caller gets.
func (c *Control) audit(s *Share, err error) {
	attrs := []any{"act", path.Base(s.call.Method), "outcome", status.Code(err).String()}
	if cred, err := credential.Parse(s.call.Credential); err == nil {
		attrs = append(attrs, "credential", cred.KeyID)
	}
	if s.call.From != nil {
		attrs = append(attrs, "from", s.call.From.Conn.RemoteAddr().String())
	}
	if m, ok := s.Request.(gproto.Message); ok {
		r := m.ProtoReflect()
		for _, name := range auditedFields() {
			if f := r.Descriptor().Fields().ByName(name); f != nil && r.Has(f) {
				value := r.Get(f).Interface()
				if role, ok := value.(protoreflect.Message); ok { // its grants have prefixes of keys
					value = nameOf(role.Interface())
				}
				if text, ok := value.(string); ok {
					value = credential.Hide(text)
				}
				attrs = append(attrs, string(name), value)
			}
		}
	}
	c.cfg.Logger.Info("administrative act", attrs...)
}

// nameOf returns the name in a message, or "" if it has none.
func nameOf(m gproto.Message) string {
	if named, ok := m.(interface{ GetName() string }); ok {
		return named.GetName()
	}
	return ""
}
