package proc_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A restore to a moment before a replacement has the settings of that moment, and the redactions of the successor.
func TestRestoreFollowsAReplacement(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a replacement, and two clusters")
	}
	const month = 30 * 24 * time.Hour
	o, ctx, dir := newOperator(t, proc.Options{Nodes: 1}), t.Context(), t.TempDir()
	backup := func() { o.run("backup", "run", "--to", "dir:"+dir) }
	app := ok(o.Tenant(ctx, "acme"))(t)
	ok(o.Tenant(ctx, "early"))(t)
	appendBodies(t, app, "room", "secret", "public")
	must(t, o.admin.SetTenantRetention(ctx, "acme", month))
	backup()
	ok(o.admin.DeleteTenant(ctx, "early"))(t)
	backup()
	moment := fmt.Sprint(ok(app.Begin(ctx))(t))
	time.Sleep(time.Second) // the creation of a tenant has the time of a node's clock
	ok(o.Tenant(ctx, "late"))(t)
	must(t, o.admin.SetTenantRetention(ctx, "acme", time.Hour))
	o.run("tenant", "clone", "acme", "--at", moment, "--as", "fixed")
	o.refuse("--retention", "tenant", "replace", "acme", "--by", "fixed")
	o.run("tenant", "replace", "acme", "--by", "fixed", "--retention", "other")
	backup()
	ok(app.Redact(ctx, "room", 1))(t)
	backup()
	backup()

	restore := []string{"restore", "--from", "dir:" + dir, "--at", moment}
	restored := o.open(o.run(append(restore, "--tenant", "acme", "--as", "check")...).Credential)
	if got := bodiesOf(t, restored, "room", 0); !slices.Equal(got, []string{"1=", "2=public"}) {
		t.Errorf("the restored stream has %v", got)
	}

	fresh := newOperator(t, proc.Options{Nodes: 1})
	code, out, errs := proctest.Run(t, fresh.command(append(restore, "--all", "--source-keyfile", o.Keyfile(),
		"--credentials-out", filepath.Join(t.TempDir(), "tenants.json"))...))
	if code != 0 || !strings.Contains(out, "deleted after its last backup") || !strings.Contains(out, "created after the moment") {
		t.Errorf("a restore of all: exit code %d: %s%s", code, out, errs)
	}
	tenants := ok(fresh.admin.ListTenants(ctx))(t)
	if len(tenants) != 1 || tenants[0].Name != "acme" || tenants[0].KeepMs != month.Milliseconds() ||
		tenants[0].Phase != vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE {
		t.Errorf("a restore of all has made %v", tenants)
	}

	manifests := ok(filepath.Glob(filepath.Join(dir, "runs", "*", "MANIFEST")))(t)
	restore = append(restore, "--tenant", "acme", "--as", "risky")
	must(t, os.WriteFile(manifests[3], []byte("damaged"), 0o600))
	o.refuse("--skip-later-runs", restore...)
	must(t, os.Remove(manifests[3]))
	o.refuse("--skip-later-runs", restore...)
	o.run(append(restore, "--skip-later-runs")...)
}

// The audit log lists the calls that read all data of a tenant under its name, also after a replacement.
func TestAuditListsCopiesUnderTheirSource(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: a replacement")
	}
	o, ctx := newOperator(t, proc.Options{Nodes: 1}), t.Context()
	appendBodies(t, ok(o.Tenant(ctx, "acme"))(t), "room", "hello")
	o.run("tenant", "clone", "acme", "--as", "copy")
	ok(o.Tenant(ctx, "stranger"))(t)
	if code, _, errs := proctest.Run(t, o.command("tenant", "replace", "acme", "--by", "stranger")); code != 0 ||
		!strings.Contains(errs, "no restore or clone") {
		t.Errorf("a replacement by a stranger: exit code %d: %s", code, errs)
	}
	_, out, _ := proctest.Run(t, o.command("audit", "list", "--tenant", "acme"))
	_, other, _ := proctest.Run(t, o.command("audit", "list", "--tenant", "copy"))
	for _, act := range []string{"BeginBackup", "ReadBackup", "OpenFrame", "LoadBackupKeys"} {
		if !strings.Contains(out, act) || strings.Contains(other, act) {
			t.Errorf("%s must be listed under the source alone:\n%s\n%s", act, out, other)
		}
	}
}
