package importer

import (
	"testing"

	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// newRoleCase saves a credential that has only some actions on a prefix.
func newRoleCase(t *testing.T, prefix string, actions ...vipkvpb.Action) *importCase {
	c, role := newExportCase(t), &vipkvpb.Role{Name: "loader"}
	for _, action := range actions {
		role.Allow = append(role.Allow, &vipkvpb.Grant{Action: action, Prefix: []byte(prefix)})
	}
	c.cluster.Tenant("acme")
	admin := c.cfg.Admin.Admin()
	must(0, admin.SetRole(t.Context(), "acme", role))
	c.cfg.Credentials["acme"] = must(admin.CreateLimitedCredential(t.Context(), client.Owner{Tenant: "acme"}, "",
		client.CredentialLimits{Role: role.Name})).Credential
	return c
}

func TestRoleThatOnlyAppendsImportsWithoutSenders(t *testing.T) {
	c := newRoleCase(t, "", vipkvpb.Action_ACTION_READ, vipkvpb.Action_ACTION_APPEND)
	c.load(files{"m.json": object}, "needs the action amend")
	c.verify(object)
}

func TestRoleWithoutTheCatalogueImportsAnExport(t *testing.T) {
	for _, prefix := range []string{"", "Choir"} {
		c := newRoleCase(t, prefix, vipkvpb.Action_ACTION_READ, vipkvpb.Action_ACTION_APPEND, vipkvpb.Action_ACTION_AMEND)
		c.load(telegramFiles(chatOf("Choir", "private_group", 5, said(1, 1, "a"))), "may not write the keys")
		c.expectMismatch(chatOf("Choir", "private_group", 6, said(7, 3, "b")), "it has other members")
		c.expectRooms(map[string]string{"Choir": "1 user1"})
	}
}
