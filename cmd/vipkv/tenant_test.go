package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// administrator runs command lines with the admin credential of a cluster.
func administrator(t *testing.T, cluster *clienttest.Cluster) func(stdin string, args ...string) (int, string, string) {
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential()}
	return func(stdin string, args ...string) (int, string, string) {
		t.Helper()
		return vipkv(t, stdin, append(append([]string{}, base...), args...)...)
	}
}

// A leaked credential could be neither found nor revoked.
func TestLeakedCredential(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	leaked := cluster.Tenant("acme")
	admin := administrator(t, cluster)
	if code, _, errs := admin("", "tenant", "credential", "create", "acme", "--label", "the new one"); code != cli.ExitOK {
		t.Fatal(errs)
	}
	var list struct{ Credentials []struct{ ID, Label string } }
	_, out, errs := admin("", "tenant", "credential", "list", "acme", "--json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Credentials) != 2 ||
		list.Credentials[1].Label != "the new one" || !strings.HasPrefix(leaked, "vipkv1_"+list.Credentials[0].ID) {
		t.Fatalf("%v: %s %s", err, out, errs)
	}
	id := list.Credentials[0].ID
	if code, _, errs := admin("", "tenant", "credential", "revoke", "acme", id); code != cli.ExitOK {
		t.Error(errs)
	}
	if code, _, _ := vipkv(t, "", "-e", cluster.Endpoints()[0], "--credential", leaked, "kv", "get", "k"); code != cli.ExitDenied {
		t.Errorf("the revoked credential: exit %d", code)
	}
	if code, _, _ := admin("", "tenant", "credential", "revoke", "acme", id); code != cli.ExitNotFound {
		t.Errorf("again: exit %d", code)
	}
	// An operator may paste the whole text of a leaked credential. Its secret is neither sent nor printed.
	code, _, errs := admin("", "tenant", "credential", "revoke", "acme", leaked[:len(leaked)-1]+"x")
	if secret := strings.Split(leaked, "_")[2]; code != cli.ExitUsage || strings.Contains(errs, secret) {
		t.Errorf("with a typing error: exit %d: %s", code, errs)
	}
	admin("", "tenant", "credential", "revoke", "acme", leaked)
	revoked := cluster.Calls("RevokeCredential")
	if r, ok := revoked[len(revoked)-1].Request.(*vipkvpb.RevokeCredentialRequest); !ok || len(revoked) != 3 || r.Id != id {
		t.Errorf("%d calls, the last for %v", len(revoked), r)
	}
	// An empty name, perhaps from an unset variable, must not mean the administrators.
	if code, _, _ := admin("", "tenant", "credential", "create", ""); code != cli.ExitUsage {
		t.Errorf("no name: exit %d", code)
	}
	admin("", "cluster", "credential", "list")
	calls := cluster.Calls("ListCredentials")
	if r, ok := calls[len(calls)-1].Request.(*vipkvpb.ListCredentialsRequest); !ok || !r.Admin || r.Tenant != "" {
		t.Errorf("the administrators' list asks for %v", r)
	}
}

// A tenant is deleted only after its name was typed, or with --yes.
func TestDeletionNeedsTheName(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	cluster.Tenant("acme")
	admin := administrator(t, cluster)
	for _, typed := range []string{"", "\n", "yes\n", "acm\n"} {
		if code, _, errs := admin(typed, "tenant", "delete", "acme"); code != cli.ExitUsage ||
			!strings.Contains(errs, "not deleted") {
			t.Errorf("%q: exit %d: %s", typed, code, errs)
		}
	}
	if n := len(cluster.Calls("DeleteTenant")); n != 0 {
		t.Fatalf("%d deletions without a confirmation", n)
	}
	code, out, errs := admin("acme\n", "tenant", "delete", "acme")
	if code != cli.ExitOK || !strings.Contains(out, "deleting") ||
		!strings.Contains(out, "its keys are being destroyed; 0 B deleted, ranges that may still hold data: 1") {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
	if code, out, errs := admin("", "tenant", "delete", "acme", "--yes", "--json"); code != cli.ExitOK ||
		!strings.Contains(out, `"deletion":{"bytes_deleted":0,"keys_destroyed":false,"ranges_left":1}`) {
		t.Errorf("--yes: exit %d: %s%s", code, out, errs)
	}
}
