package proc_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// fillStreams appends about the given MiB of random records to a tenant.
func fillStreams(t *testing.T, cl *client.Client, mib int) {
	t.Helper()
	random := rand.NewChaCha8([32]byte{})
	for i := range mib {
		records := make([]client.Record, 256)
		for j := range records {
			records[j].Body = make([]byte, 4096)
			ok(random.Read(records[j].Body))(t)
		}
		ok(cl.Append(t.Context(), fmt.Sprint("room/", i%3), records, client.AppendOptions{}))(t)
	}
}

func largestFile(t *testing.T, dir string) (path string) {
	t.Helper()
	largest := int64(0)
	must(t, filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		must(t, err)
		if size := ok(d.Info())(t).Size(); !d.IsDir() && size > largest {
			path, largest = p, size
		}
		return nil
	}))
	return path
}

// Each fault gets an error that names it, no incomplete tenant serves, and the same command finishes afterwards.
func TestRestoreNamesItsFaults(t *testing.T) {
	home, fresh := newOperator(t, proc.Options{Nodes: 1}), newOperator(t, proc.Options{Nodes: 1})
	ctx, dir := t.Context(), t.TempDir()
	fillStreams(t, ok(home.Tenant(ctx, "acme"))(t), 4)
	ok(ok(home.Tenant(ctx, "idle"))(t).Put(ctx, []byte("k"), []byte("v"), client.PutOptions{}))(t)
	must(t, home.admin.SetRole(ctx, "acme", &vipkvpb.Role{Name: "reader", Allow: []*vipkvpb.Grant{{Action: vipkvpb.Action_ACTION_READ}}}))
	ok(home.admin.SetQuota(ctx, "acme", client.QuotaChange{Weight: new(uint32(7))}))(t)
	ok(home.admin.PlaceTenant(ctx, "acme", &vipkvpb.PlacementPolicy{Replicas: 5}))(t)
	ok(home.Tenant(ctx, "paused"))(t)
	ok(home.admin.SuspendTenant(ctx, "paused"))(t)
	home.run("backup", "run", "--to", "dir:"+dir)
	restore := []string{"restore", "--from", "dir:" + dir, "--tenant", "acme", "--as", "copy"}

	home.refuse("2001-", append(restore, "--at", "2001-01-01T00:00:00Z")...)
	home.refuse("2080-", append(restore, "--at", "2080-01-01T00:00:00Z")...)
	home.refuse("already", append(restore, "--as", "idle")...)
	fresh.refuse("--source-keyfile", restore...)
	fresh.refuse("keyfile or key service does not unwrap", append(restore, "--source-keyfile", fresh.Keyfile())...)
	if tenants := ok(fresh.admin.ListTenants(ctx))(t); len(tenants) > 0 {
		t.Errorf("a refused restore has left %v", tenants)
	}
	object := largestFile(t, dir)
	whole := ok(os.ReadFile(object))(t)
	must(t, os.Remove(object))
	home.refuse("is missing", restore...)
	whole[len(whole)*3/4] ^= 1
	must(t, os.WriteFile(object, whole, 0o600))
	home.refuse("is damaged", restore...)

	early := home.open(ok(home.admin.CreateLimitedCredential(ctx, client.Owner{Tenant: "copy"}, "", client.CredentialLimits{}))(t).Credential)
	if _, err := early.Head(ctx, "room/0"); !errors.As(err, new(*rpcerr.TenantStateError)) {
		t.Errorf("a half-restored tenant answers with %v", err)
	}
	home.refuse("not completely restored", "tenant", "resume", "copy")
	home.refuse("not completely restored", "tenant", "replace", "acme", "--by", "copy")
	whole[len(whole)*3/4] ^= 1
	must(t, os.WriteFile(object, whole, 0o600))
	home.run("backup", "run", "--to", "dir:"+dir)
	home.refuse("but the newest backup is of", restore...)
	home.run(append(restore, "--resume")...)
	want := home.run("tenant", "digest", "acme")
	if got := home.run("tenant", "digest", "copy"); got != want || want.Records != 1024 {
		t.Errorf("digest %v, want %v", got, want)
	}

	file := filepath.Join(t.TempDir(), "tenants.json")
	for range 2 {
		fresh.run("restore", "--from", "dir:"+dir, "--all", "--source-keyfile", home.Keyfile(), "--credentials-out", file)
	}
	var credentials map[string]string
	must(t, json.Unmarshal(ok(os.ReadFile(file))(t), &credentials))
	if item := ok(fresh.open(credentials["idle"]).Get(ctx, []byte("k")))(t); string(item.Value) != "v" || len(credentials) != 3 {
		t.Errorf("after the restore of all: value %q, %d credentials", item.Value, len(credentials))
	}
	ok(fresh.admin.GetRole(ctx, "acme", "reader"))(t)
	paused, quota := ok(fresh.admin.GetTenant(ctx, "paused"))(t), ok(fresh.admin.GetQuota(ctx, "acme"))(t).Quota
	policy := ok(fresh.admin.TenantPlacement(ctx, "acme"))(t).Policy
	if fresh.run("tenant", "digest", "acme") != want || quota.GetWeight() != 7 || policy.GetReplicas() != 5 ||
		paused.Phase != vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED || paused.Credentials != 1 {
		t.Errorf("after the restore of all: another digest, or quota %v, policy %v, tenant %v", quota, policy, paused)
	}
}

// A clone of a tenant that requires a region gets no row while the cluster has no nodes there.
func TestCloneKeepsTheResidency(t *testing.T) {
	o, ctx := newOperator(t, proc.Options{Nodes: 1}), t.Context()
	appendBodies(t, ok(o.Tenant(ctx, "acme"))(t), "room", "hello")
	o.run("tenant", "clone", "acme", "--as", "anywhere")
	ok(o.admin.PlaceTenant(ctx, "acme", &vipkvpb.PlacementPolicy{Require: map[string]string{"region": "eu"}}))(t)
	o.refuse("no row was loaded", "tenant", "clone", "acme", "--as", "copy")
	o.refuse("region=eu", "tenant", "replace", "acme", "--by", "anywhere")
}

// The command is killed during a restore, and a node during the next. The new tenant's range splits meanwhile.
func TestRestoreFinishesAfterKills(t *testing.T) {
	if testing.Short() {
		t.Skip("needs to copy 48 MiB to three nodes several times")
	}
	o, ctx, dest := newOperator(t, proc.Options{Set: []string{"split-bytes=8MiB"}}), t.Context(), "dir:"+t.TempDir()
	fillStreams(t, ok(o.Tenant(ctx, "acme"))(t), 48)
	o.run("backup", "run", "--to", dest)
	want := o.run("tenant", "digest", "acme")
	for _, victim := range []string{"command", "node"} {
		args := []string{"restore", "--from", dest, "--tenant", "acme", "--as", victim}
		cmd := o.command(args...)
		must(t, cmd.Start())
		var seen *vipkvpb.Tenant
		loading := observe.Poll(ctx, time.Minute, func() bool {
			seen, _ = o.admin.GetTenant(ctx, victim) // not found at first
			return seen != nil
		})
		time.Sleep(200 * time.Millisecond)
		if victim == "node" {
			ranges := ok(o.WaitLeaders(ctx))(t)
			must(t, o.Kill(int(ranges[len(ranges)-1].LeaderStore)))
		} else {
			must(t, cmd.Process.Kill())
		}
		if seen = ok(o.admin.GetTenant(ctx, victim))(t); !loading || seen.Phase != vipkvpb.TenantPhase_TENANT_PHASE_RESTORING {
			t.Fatalf("the kill of the %s came too late: %v", victim, seen)
		}
		if err := cmd.Wait(); err != nil {
			o.run(args...)
		}
		if got := o.run("tenant", "digest", victim); got != want {
			t.Errorf("after a kill of the %s: digest %v, want %v", victim, got, want)
		}
	}
}
