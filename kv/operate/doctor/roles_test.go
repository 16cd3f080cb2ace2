package doctor

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func (a *answers) ListTenants(context.Context) ([]*vipkvpb.Tenant, error) {
	return []*vipkvpb.Tenant{{Name: "just-deleted"}, {Name: "acme"}}, nil
}

func (a *answers) ListRoles(_ context.Context, tenant string) ([]*vipkvpb.Role, error) {
	if tenant != "acme" {
		return nil, status.Error(codes.NotFound, "no tenant")
	}
	return []*vipkvpb.Role{a.role}, nil
}

func grants(prefixes ...string) (list []*vipkvpb.Grant) {
	for _, prefix := range prefixes {
		list = append(list, &vipkvpb.Grant{Action: vipkvpb.Action_ACTION_READ, Prefix: []byte(prefix)})
	}
	return list
}

func TestADoubtfulAllowAndAnIgnoredDenyAreNotes(t *testing.T) {
	r := NewReport()
	must(t, r.checkRoles(t.Context(), &answers{role: &vipkvpb.Role{Name: "web", Allow: grants("a/*"), Deny: grants(" b/")}}))
	r.Ignore("rolls")
	want(t, r, `roles: " b/"`)
	r.Ignore("roles")
	want(t, r, "")
	for _, text := range []string{`"a/*"`, `"rolls"`, `ignored: roles: role web`} {
		if !strings.Contains(strings.Join(r.Notes, "\n"), text) {
			t.Errorf("the notes lack %s: %q", text, r.Notes)
		}
	}
}
