package proc_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/observe"
	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A tenant's keys are rotated while backups run, and then the root key is replaced. The backups hold a retired key that
// only the former root key unwraps.
func TestRestoreAfterTheKeysWereReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("needs half a minute to replace the root key")
	}
	o, ctx, dest := newOperator(t, proc.Options{Nodes: 1}), t.Context(), "dir:"+t.TempDir()
	acme, oldKeyfile := ok(o.Tenant(ctx, "acme"))(t), filepath.Join(t.TempDir(), "keyfile")
	must(t, os.WriteFile(oldKeyfile, ok(os.ReadFile(o.Keyfile()))(t), 0o600))
	var moments []uint64
	backUp := func() {
		put := ok(acme.Put(ctx, fmt.Append(nil, "k", len(moments)), []byte("v"), client.PutOptions{}))(t)
		moments = append(moments, put.Version)
		o.run("backup", "run", "--to", dest)
	}
	restart := func() {
		must(t, o.Stop(1))
		must(t, o.Start(1))
		must(t, o.WaitHealthy(ctx, 1))
	}
	backUp()
	ok(o.admin.RotateTenantKeys(ctx, "acme", ""))(t)
	if !observe.Poll(ctx, time.Minute, func() bool {
		backUp()
		return ok(o.admin.TenantKeys(ctx, "acme"))(t).Rotation == nil
	}) {
		t.Fatal("the rotation does not end")
	}
	ok(encryption.AddRootKey(o.Keyfile()))(t)
	restart()
	o.run("cluster", "root-key", "activate", "k2")
	if !observe.Poll(ctx, time.Minute, func() bool {
		return slices.ContainsFunc(ok(o.admin.ListRootKeys(ctx))(t), func(k *vipkvpb.RootKeyInfo) bool {
			if len(k.NeededByBackups) > 0 {
				backUp()
			}
			return k.Id == "k1" && k.State == vipkvpb.RootKeyState_ROOT_KEY_STATE_UNUSED
		})
	}) {
		t.Fatal("the root key k1 stays in use")
	}
	must(t, encryption.RemoveRootKey(o.Keyfile(), "k1"))
	restart()
	ok(o.admin.PlaceTenant(ctx, "acme", &vipkvpb.PlacementPolicy{Replicas: 5}))(t)
	backUp()

	restore := func(as string, at uint64, args ...string) {
		o.run(append([]string{"restore", "--from", dest, "--tenant", "acme", "--as", as}, args...)...)
		if got, want := o.run("tenant", "digest", as), o.run("tenant", "digest", "acme", "--at", fmt.Sprint(at)); got != want {
			t.Errorf("%s has the digest %v, want %v", as, got, want)
		}
	}
	newest, early := moments[len(moments)-1], moments[1]
	restore("by-the-cluster", newest)
	restore("by-the-keyfile", newest, "--source-keyfile", o.Keyfile())
	o.refuse("--source-keyfile", "restore", "--from", dest, "--tenant", "acme", "--as", "early", "--at", fmt.Sprint(early))
	restore("early", early, "--at", fmt.Sprint(early), "--source-keyfile", oldKeyfile)
	restore("hasty", early, "--at", fmt.Sprint(early), "--source-keyfile", oldKeyfile, "--skip-later-runs")
	if policy := ok(o.admin.TenantPlacement(ctx, "hasty"))(t).Policy; policy.GetReplicas() != 5 {
		t.Errorf("--skip-later-runs has dropped the newest placement policy: %v", policy)
	}
	if _, out, errs := proctest.Run(t, o.command("backup", "verify", "--from", dest, "--keyfile", o.Keyfile())); strings.Count(out, "data key 1;") != 1 {
		t.Errorf("verify must name the retired key once: %s%s", out, errs)
	}
}
