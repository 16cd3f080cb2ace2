//go:build integration

package custody

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/vault/api"

	"github.com/vipkv/vipkv/chaos/proc"
)

func TestIntegrationShredLineage(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "vipkv")
	must(t, proc.Build(binary))
	t.Run("copy", func(t *testing.T) { t.Parallel(); testShredInACopy(t, newWorld(t, binary, 1)) })
	t.Run("mount", func(t *testing.T) { t.Parallel(); testShredInAnotherMount(t, newWorld(t, binary, 1)) })
	t.Run("replace", func(t *testing.T) { t.Parallel(); testShredAfterAReplacement(t, newWorld(t, binary, 1)) })
}

func (w *world) hasKey(name string) bool {
	key, err := w.vault.Logical().Read("transit/keys/" + name)
	must(w.t, err)
	return key != nil
}

// A copy of a cluster destroys only the keys that it has made, unless it is told otherwise.
func testShredInACopy(t *testing.T, w *world) {
	acme := w.create("acme", "bank")
	shared := w.transitKey("acme")
	w.create("moved", "keyfile")
	inCopy := "--endpoints=" + w.startCopy(w.copyDisk())
	await(t, "the copy serves", func() error { _, err := w.try("tenant", "key", "rotate", "acme", inCopy); return err })
	w.run("tenant", "shred", "acme", "--yes", "--report", "spared.json", inCopy)
	r, remaining := w.report("spared.json")
	if len(r.Holders) != 2 || r.Final || !r.Complete || !strings.Contains(remaining, "--destroy-keys-of "+r.Holders[1].InheritedFrom) {
		t.Fatalf("%+v", r)
	}
	if own := r.Holders[0]; !own.Destroyed || w.hasKey(own.Key) || !w.hasKey(shared) {
		t.Errorf("the copy must destroy its own key, and spare %s: %+v", shared, r.Holders)
	}
	must(t, acme.read(t))

	w.run("tenant", "key", "rotate", "moved", "--key-service", "bank")
	w.run("tenant", "key", "rotate", "moved", "--key-service", "bank", inCopy)
	w.run("tenant", "shred", "moved", "--yes", "--report", "moved.json", inCopy)
	if !w.hasKey(w.transitKey("moved")) {
		t.Error("two clusters have moved a tenant to the same key")
	}

	w.run("tenant", "shred", "acme", "--id", "1", "--destroy-keys-of", r.Holders[1].InheritedFrom, "--yes", "--report", "all.json", inCopy)
	if r, _ := w.report("all.json"); !r.Final || w.hasKey(shared) {
		t.Errorf("with the flag: %+v", r)
	}
}

// An engine that never had a key says that it is missing, just as one that has destroyed it.
func testShredInAnotherMount(t *testing.T, w *world) {
	w.create("acme", "bank")
	must(t, w.vault.Sys().Mount("other", &api.MountInput{Type: "transit"}))
	services, err := os.ReadFile(w.services)
	must(t, err)
	use := func(mount string) {
		w.vault.setPolicy(strings.NewReplacer(`"transit/`, `"`+mount+`/`))
		must(t, os.WriteFile(w.services, []byte(string(services)+"  mount: "+mount+"\n"), 0o600))
		must(t, w.Stop(1))
		must(t, w.Start(1))
		must(t, w.WaitHealthy(t.Context(), 1))
	}
	use("other")
	w.fails("incomplete", "tenant", "shred", "acme", "--yes", "--report", "other.json")
	if r, remaining := w.report("other.json"); r.Final || !strings.Contains(remaining, "/v1/transit") {
		t.Errorf("%+v", r)
	}
	use("transit")
	for _, file := range []string{"first.json", "again.json"} {
		w.run("tenant", "shred", "acme", "--id", "1", "--yes", "--report", file)
		if r, _ := w.report(file); !r.Final {
			t.Errorf("%+v", r)
		}
	}
}

// A report is final only when the tenant's predecessor is shredded too, also if the tenant is no copy of it.
func testShredAfterAReplacement(t *testing.T, w *world) {
	w.create("acme", "bank")
	w.create("mended", "bank")
	w.run("tenant", "replace", "acme", "--by", "mended")
	w.run("tenant", "shred", "acme", "--yes", "--report", "acme.json")
	if r, _ := w.report("acme.json"); r.Final || len(r.Copies) != 1 || r.Copies[0].Relation != "predecessor" {
		t.Errorf("%+v", r)
	}
	w.run("tenant", "shred", "mended", "--yes", "--report", "mended.json")
	w.run("tenant", "shred", "acme", "--id", "2", "--yes", "--report", "again.json")
	for _, file := range []string{"mended.json", "again.json"} {
		if r, _ := w.report(file); !r.Final {
			t.Errorf("%+v", r)
		}
	}
}
