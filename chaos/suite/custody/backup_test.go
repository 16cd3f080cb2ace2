//go:build integration

package custody

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client"
)

// A backup survives a rotation, but not a shred. Reports name the copies, which keep keys of their own in Vault.
func testBackup(t *testing.T, w *world) {
	acme, other := w.create("acme", "bank"), w.create("other", "bank")
	stopOther := w.keepBusy(other)
	dest := "dir:" + filepath.Join(w.dir, "backup")
	w.run("backup", "run", "--to", dest)
	w.run("tenant", "key", "rotate", "acme")
	_, err := acme.Put(t.Context(), []byte("later"), []byte("v"), client.PutOptions{})
	must(t, err)
	w.run("backup", "run", "--to", dest)

	restore := func(from, as string, more ...string) []string {
		return append([]string{"restore", "--from", dest, "--tenant", from, "--as", as}, more...)
	}
	inCommand := []string{"--source-keyfile", w.Keyfile(), "--key-services", w.services}
	w.run(restore("acme", "restored", inCommand...)...)
	w.run("tenant", "clone", "restored", "--as", "cloned")
	w.run("export", "--file", "acme.ndjson", "--credential", acme.credential)
	load := []string{"import", "--format", "export", "--file", "acme.ndjson", "--as", "imported", "--key-service"}
	w.run(append(load, "bank")...)
	w.fails("already", append(load, "keyfile")...)
	for _, name := range []string{"restored", "cloned", "imported"} {
		if out := w.run("tenant", "key", "show", name); !strings.Contains(out, "bank") {
			t.Errorf("the keys of %s have left Vault:\n%s", name, out)
		}
	}

	w.run("tenant", "shred", "acme", "--yes", "--report", "acme.json")
	r, remaining := w.report("acme.json")
	if r.Final || len(r.Copies) != 2 || !strings.Contains(remaining, "restored") || !strings.Contains(remaining, "cloned") {
		t.Errorf("two copies exist: %+v", r)
	}
	w.fails("denies", restore("acme", "by-cluster")...)
	w.fails("denies", restore("acme", "by-command", inCommand...)...)
	w.fails("not configured", restore("acme", "by-keyfile", inCommand[:2]...)...)
	w.fails("backup forget", "backup", "verify", "--from", dest, "--keyfile", w.Keyfile(), "--key-services", w.services)
	w.run(restore("other", "other-restored")...)

	w.run("tenant", "delete", "restored", "--yes")
	w.run("tenant", "shred", "cloned", "--yes", "--report", "cloned.json")
	if r, remaining := w.report("cloned.json"); len(r.Remaining) != 1 || !strings.Contains(remaining, "deleted tenant restored") {
		t.Errorf("a deletion destroys no key in Vault: %+v", r)
	}
	w.run("tenant", "shred", "restored", "--yes", "--report", "restored.json")
	if r, _ := w.report("restored.json"); !r.Final {
		t.Errorf("all three are shredded: %+v", r)
	}
	stopOther()
	for _, act := range []string{"ActivateKey", "RetireKeys", "ShredKeys", "LoadKeys"} {
		if !strings.Contains(w.run("audit", "list", "--limit", "0"), act) {
			t.Errorf("the audit record lacks %s", act)
		}
	}
}
