//go:build integration

package custody

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/tenant/custody/shredreport"
)

func TestIntegrationVault(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "vipkv")
	must(t, proc.Build(binary))
	t.Run("shred", func(t *testing.T) { t.Parallel(); testShred(t, newWorld(t, binary, 1)) })
	t.Run("backup", func(t *testing.T) { t.Parallel(); testBackup(t, newWorld(t, binary, 1)) })
	t.Run("outage", func(t *testing.T) { t.Parallel(); testOutage(t, newWorld(t, binary, 1)) })
	t.Run("move", func(t *testing.T) { t.Parallel(); testMove(t, newWorld(t, binary, 3)) })
}

// report opens a report in the world's directory, and returns what it says can still be opened.
func (w *world) report(file string) (r *shredreport.Report, remaining string) {
	w.t.Helper()
	b, err := os.ReadFile(filepath.Join(w.dir, file))
	must(w.t, err)
	r, _, err = shredreport.Open(b)
	must(w.t, err)
	return r, strings.Join(r.Remaining, "\n")
}

// copyDisk copies the directory of the only node.
func (w *world) copyDisk() (dir string) {
	dir = filepath.Join(w.t.TempDir(), "copy")
	must(w.t, w.Stop(1))
	must(w.t, proc.CopyDir(w.DataDir(1), dir))
	must(w.t, w.Start(1))
	must(w.t, w.WaitHealthy(w.t.Context(), 1))
	return dir
}

// startCopy runs a copy as a cluster of its own, with the same keyfile and Vault.
func (w *world) startCopy(dir string) (endpoint string) {
	addrs, err := proc.FreeAddresses(3)
	must(w.t, err)
	w.run("cluster", "restore", "--keyfile", w.Keyfile(), dir+"="+addrs[1])
	p, err := proc.Spec{Binary: w.binary, Log: dir + ".log", Args: []string{"start", "--data", dir, "--keyfile", w.Keyfile(),
		"--key-services", w.services, "--listen", addrs[0], "--listen-peer", addrs[1], "--listen-http", addrs[2]}}.Start()
	must(w.t, err)
	w.t.Cleanup(func() { must(w.t, p.Kill()) })
	return addrs[0]
}

// After a shred, an earlier copy of the disks gives up no value, and the reports agree with what the copy shows.
func testShred(t *testing.T, w *world) {
	acme, other, plain := w.create("acme", "bank"), w.create("other", "bank"), w.create("plain", "keyfile")
	disk := w.copyDisk()
	stopOther := w.keepBusy(other)

	w.fails("nothing was shredded", "tenant", "shred", "acme", "--yes", "--report", "missing/report.json")
	must(t, acme.read(t))
	w.vault.setPolicy(strings.NewReplacer(`, "delete"`, ""))
	w.fails("--id 1", "tenant", "shred", "acme", "--yes", "--report", "denied.json")
	if r, remaining := w.report("denied.json"); r.Final || r.Complete || !strings.Contains(remaining, "not destroyed") {
		t.Errorf("Vault has kept the key: %+v", r)
	}
	w.vault.setPolicy(strings.NewReplacer())
	w.run("tenant", "shred", "acme", "--id", "1", "--yes", "--report", "acme.json")
	if r, _ := w.report("acme.json"); !r.Final || !r.Holders[0].Destroyed || !r.Nodes[0].Dropped {
		t.Errorf("%+v", r)
	}
	w.run("tenant", "shred", "plain", "--yes", "--report", "plain.json")
	if r, remaining := w.report("plain.json"); r.Final || !strings.Contains(remaining, "root key") {
		t.Errorf("the keyfile still opens old copies: %+v", r)
	}

	endpoint := w.startCopy(disk)
	for _, readable := range []tenant{other.at(t, endpoint), plain.at(t, endpoint)} {
		await(t, "the copy serves "+readable.name, func() error { return readable.read(t) })
	}
	old := acme.at(t, endpoint)
	if err := old.read(t); err == nil {
		t.Error("the copy gives up a value")
	}
	old.awaitRefusal(t, "denies")
	stopOther()

	w.run("cluster", "ca", "ca.crt")
	w.run("tenant", "verify-shred", "acme.json")
	w.run("tenant", "verify-shred", "acme.json", "--authority", "ca.crt")
	denied, err := os.ReadFile(filepath.Join(w.dir, "denied.json"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(w.dir, "forged.json"), bytes.ReplaceAll(denied, []byte("false"), []byte("true")), 0o600))
	w.fails("signature does not match", "tenant", "verify-shred", "forged.json")
	foreign, err := filepath.Abs("../../../kv/tenant/custody/shredreport/testdata/report-1.json")
	must(t, err)
	w.fails("is signed by the authority", "tenant", "verify-shred", foreign)
}

// While Vault is stopped, cached keys serve for the grace and no longer. A denial ends them at the next check. Tenants
// of the keyfile notice neither.
func testOutage(t *testing.T, w *world) {
	acme, plain := w.create("acme", "bank"), w.create("plain", "keyfile")
	stopPlain := w.keepBusy(plain)
	time.Sleep(2 * checkEvery)
	must(t, acme.read(t)) // checks the key
	w.vault.stop()
	stopped := time.Now()
	w.fails("cannot be reached", "tenant", "create", "new", "--key-service", "bank")
	w.fails("cannot be reached", "tenant", "key", "rotate", "acme")
	var served time.Duration // when the last successful read began
	for began := time.Since(stopped); acme.read(t) == nil && began < 2*grace; began = time.Since(stopped) {
		served = began
		time.Sleep(50 * time.Millisecond)
	}
	if t.Logf("served for %v without Vault", served); served > grace || time.Since(stopped) < grace-2*checkEvery {
		t.Errorf("served for %v, refused after %v; the grace is %v", served, time.Since(stopped), grace)
	}
	acme.awaitRefusal(t, "cannot be reached")
	stopPlain()

	w.vault.start()
	await(t, "served again", func() error { return acme.read(t) })
	w.vault.setPolicy(strings.NewReplacer(`["update"]`, `["deny"]`))
	time.Sleep(2 * checkEvery)
	if err := acme.read(t); err == nil || !strings.Contains(err.Error(), "denies") {
		t.Errorf("two checks after a denial: %v", err)
	}
	must(t, plain.read(t))
	w.vault.setPolicy(strings.NewReplacer())
	await(t, "allowed again", func() error { return acme.read(t) })

	must(t, w.Stop(1))
	w.vault.stop()
	must(t, w.Start(1))
	await(t, "a node starts without Vault", func() error { return plain.read(t) })
	acme.awaitRefusal(t, "cannot be reached")

	dest, began := "dir:"+filepath.Join(w.dir, "backup"), time.Now()
	w.fails("cannot be reached", "backup", "run", "--to", dest)
	if took := time.Since(began); took > 20*time.Second {
		t.Errorf("a tenant without its key has delayed the others' backup for %v", took)
	}
	w.run("backup", "list", "--from", dest, "--tenant", "plain")
}

// A tenant moves to Vault under load, for longer than the token would live without renewals.
func testMove(t *testing.T, w *world) {
	acme := w.create("acme", "keyfile")
	stop := w.keepBusy(acme)
	w.fails(`"typo" is not configured`, "tenant", "key", "rotate", "acme", "--key-service", "typo")
	restart := func(args ...string) {
		must(t, w.Stop(3))
		must(t, w.Launch(3, args...))
		must(t, w.WaitHealthy(t.Context(), 3))
	}
	restart("--key-services", "")
	await(t, "node 3 is asked", func() error {
		_, err := w.try("tenant", "key", "rotate", "acme", "--key-service", "bank", "--no-wait")
		if err == nil {
			t.Fatal("the move has begun, although node 3 lacks the service")
		}
		if strings.Contains(err.Error(), "is not configured") {
			return nil
		}
		return err
	})
	for _, asked := range []int{1, 3} {
		w.fails("node 3", "tenant", "create", "new", "--key-service", "bank", "--endpoints", w.Endpoint(asked))
	}
	must(t, w.Stop(3))
	w.fails("node 3 does not answer", "tenant", "key", "rotate", "acme", "--key-service", "bank")
	w.vault.issueToken(tokenPeriod)
	issued := time.Now()
	must(t, w.Start(3))
	must(t, w.WaitHealthy(t.Context(), 3))

	await(t, "the move", func() error {
		out, err := w.try("tenant", "key", "rotate", "acme", "--key-service", "bank")
		if strings.Contains(out, "keyfile") {
			t.Errorf("after the move:\n%s", out)
		}
		return err
	})
	key := w.transitKey("acme")
	_, err := w.vault.Logical().Write("transit/keys/"+key+"/rotate", nil)
	must(t, err)
	if out := w.run("tenant", "key", "rotate", "acme"); !strings.Contains(out, key+" v2") {
		t.Errorf("after a rotation in Vault:\n%s", out)
	}
	time.Sleep(time.Until(issued.Add(tokenPeriod + 4*checkEvery)))
	stop()

	_, err = w.vault.Logical().Write("transit/keys/"+key+"/config", map[string]any{"exportable": true})
	must(t, err)
	must(t, w.Stop(3))
	w.fails("incomplete", "tenant", "shred", "acme", "--yes", "--report", "acme.json")
	r, remaining := w.report("acme.json")
	for _, want := range []string{"root key", "node 3", "exported"} {
		if !strings.Contains(remaining, want) || !r.Holders[0].Destroyed {
			t.Errorf("the report lacks %q: %+v", want, r)
		}
	}
}
