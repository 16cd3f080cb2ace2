//go:build integration

package custody

import (
	"path/filepath"
	"testing"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/chaos/proc/proctest"
	"github.com/vipkv/vipkv/kv/operate/sites"
)

// A tenant's key in Vault moves with the tenant: the old cluster cannot destroy it, and the new one can.
func TestIntegrationMovedTenantTakesItsKey(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "vipkv")
	must(t, proc.Build(binary))
	east := newWorld(t, binary, 1)
	west := &world{t: t, vault: east.vault, binary: binary, dir: t.TempDir()}
	var args []string
	west.Cluster = proctest.NewCluster(t, proc.Options{Binary: binary, Dir: west.dir, Nodes: 1, Keyfile: east.Keyfile(),
		Args: func(int) []string { return args }})
	site := func(name string, w *world) sites.Site {
		admin, err := w.Admin(t.Context())
		must(t, err)
		return sites.Site{Name: name, Admin: admin}
	}
	must(t, sites.Pair(t.Context(), site("east", east), site("west", west)))
	acme := east.create("acme", "bank")
	east.create("plain", "keyfile")
	east.run("standby", "add", "plain")
	east.fails("the same keyfile and key services", "standby", "add", "acme")
	east.fails("the same keyfile and key services", "tenant", "key", "rotate", "plain", "--key-service", "bank")

	args = []string{"--key-services", east.services}
	must(t, west.Stop(1))
	must(t, west.Start(1))
	must(t, west.WaitHealthy(t.Context(), 1))
	key := east.transitKey("acme")
	east.run("standby", "add", "acme")
	east.vault.stop()
	west.fails("cannot be unwrapped", "standby", "status")
	east.vault.start()
	await(t, "west is ready", func() error { _, err := west.try("standby", "status"); return err })
	west.run("standby", "switch", "acme")
	east.run("standby", "remove", "acme")
	east.fails("no tenant", "tenant", "shred", "acme", "--yes", "--report", "east.json")
	await(t, "west serves", func() error { return acme.at(t, west.Endpoints()...).read(t) })
	west.run("tenant", "shred", "acme", "--yes", "--report", "west.json")
	if r, _ := west.report("west.json"); !r.Final || west.hasKey(key) {
		t.Errorf("%+v", r)
	}
}
