package node_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/activity/audit"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestAuditRecordsWhoDidWhat(t *testing.T) {
	c := newCluster(t, 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	admin := c.admin.Admin()
	_, secret, err := admin.CreateTenant(ctx, "acme")
	if err != nil {
		t.Fatal(err)
	}
	acme := c.open(secret)
	if _, err := acme.Put(ctx, []byte("planted"), []byte("planted"), client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.SplitRange(ctx, keys.Plain(1, []byte("planted"))); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.ChangeSettings(ctx, map[string]string{"audit-keep": "90d"}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := admin.CreateTenant(ctx, secret); err == nil {
		t.Fatal("a credential is a tenant's name")
	}
	for range 20 {
		if _, err := acme.Admin().Status(ctx); err == nil {
			t.Fatal("a tenant may see the status")
		}
	}
	if _, err := audit.List(ctx, acme.Admin(), audit.Filter{}); err == nil {
		t.Fatal("a tenant may read the record")
	}
	c.stop(1)
	c.start(1)
	c.wait("the records", func() error {
		records, err := audit.List(ctx, admin, audit.Filter{})
		var got []string
		for _, r := range records {
			got = append(got, fmt.Sprint(r.Kind, " ", r.Act, " ", r.Outcome, " ", r.Tenant, " ", r.Role, " ", r.Repeats, r.Details))
		}
		for _, want := range []string{"admin CreateTenant OK acme admin 0 map[id:", "admin SplitRange OK  admin", "key LoadKeys OK",
			"admin ChangeSettings OK  admin 0 map[values.audit-keep:90d]", "admin CreateTenant InvalidArgument vipkv1_",
			"denial Status PermissionDenied  tenant 0", "denial Status PermissionDenied  tenant 19", "node Stop",
			"admin WriteAdminCredential"} {
			if err == nil && !slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, want) }) {
				err = fmt.Errorf("no %q in %q", want, got)
			}
		}
		return err
	})
	var export bytes.Buffer
	spool, err := os.CreateTemp(t.TempDir(), "spool")
	if err != nil {
		t.Fatal(err)
	}
	defer spool.Close()
	if _, err := audit.Export(ctx, admin, &export, spool); err != nil {
		t.Fatal(err)
	}
	if text := export.String(); strings.Contains(text, "planted") || strings.Contains(text, strings.Split(secret, "_")[2]) {
		t.Errorf("a key or secret is in the record:\n%s", text)
	}
	report, err := audit.VerifyCluster(ctx, admin, map[uint64]audit.Files{1: filesOf(ctx, admin, 1)})
	if err != nil || report.Findings != nil {
		t.Errorf("%+v, %v", report, err)
	}
}

func filesOf(ctx context.Context, admin *client.Admin, node uint64) audit.Files {
	return func(after string) (*vipkvpb.AuditPage, error) {
		return admin.ReadAuditFile(ctx, &vipkvpb.ReadAuditFileRequest{NodeId: node, After: after})
	}
}
