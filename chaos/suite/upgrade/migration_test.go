package upgrade_test

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/proc"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/porttest"
)

var migration = flag.Bool("migration", false, "run TestMigration")

// startNode runs vipkv start on a directory until stop is called.
func startNode(t *testing.T, binary, dir string, args ...string) (endpoint string, stop func()) {
	endpoint = porttest.Reserve(t)
	cmd := exec.Command(binary, append([]string{"start", "--data", dir, "--listen", endpoint, "--listen-http", "127.0.0.1:0"}, args...)...)
	must(t, cmd.Start())
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // fails if it was stopped before
		_ = cmd.Wait()
	}
	t.Cleanup(stop)
	return endpoint, stop
}

func awaitFile(t *testing.T, path string) string {
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if b, _ := os.ReadFile(path); len(b) > 0 {
			return strings.TrimSpace(string(b))
		}
	}
	t.Fatalf("%s was not written", path)
	return ""
}

func fileSums(t *testing.T, dir string) map[string]string {
	sums := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		sums[path] = fmt.Sprintf("%x", sha256.Sum256(b))
		return err
	}))
	return sums
}

func TestMigration(t *testing.T) {
	if !*migration {
		t.Skip("needs -migration: make migration")
	}
	dir, data := t.TempDir(), t.TempDir()
	oldBinary, newBinary := dir+"/vipkv-old", dir+"/vipkv"
	for _, args := range [][]string{
		{"../../../tools/checkout.sh", dir + "/source", "bea3461"},
		{"go", "build", "-C", dir + "/source", "-trimpath", "-buildvcs=false", "-o", oldBinary, "./cmd/vipkv"},
		{oldBinary, "keyfile", "create", dir + "/old.keyfile"},
	} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	must(t, proc.Build(newBinary))

	peer := porttest.Reserve(t)
	endpoint, stop := startNode(t, oldBinary, data+"/1", "--keyfile", dir+"/old.keyfile", "--listen-peer", peer,
		"--admin-credential-out", dir+"/old.credential")
	stops, admin := []func(){stop}, cli{t, oldBinary, endpoint, awaitFile(t, dir+"/old.credential")}
	for _, n := range []string{"/2", "/3"} {
		_, stop := startNode(t, oldBinary, data+n, "--keyfile", dir+"/old.keyfile", "--listen-peer", porttest.Reserve(t), "--join", peer)
		stops = append(stops, stop)
	}
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(300 * time.Millisecond) {
		ranges := admin.expect(0, "", "range", "list", "--json")
		if strings.Count(ranges, `"voter"`) == 6 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the old ranges have no three voters: %s", ranges)
		}
	}
	shop := admin
	shop.credential = regexp.MustCompile(`vipkv1_\w+`).FindString(admin.expect(0, "", "tenant", "create", "shop"))
	admin.expect(0, "", "tenant", "create", "idle")
	shop.expect(0, "", "kv", "put", "--hex", "00ff", "fe00")
	shop.expect(0, "", "kv", "put", "deleted", "x")
	shop.expect(0, "", "kv", "del", "deleted")
	shop.expect(0, "", "kv", "put", "session", "s", "--ttl", "24h")
	var session struct {
		ExpiresMs int64 `json:"expires_ms"`
	}
	must(t, json.Unmarshal([]byte(shop.expect(0, "expires_ms", "kv", "get", "session", "--json")), &session))
	for _, name := range []string{"orders", "orders/2", "empty"} {
		shop.expect(0, "", "stream", "append", name, "one", "two", "three")
	}
	shop.expect(0, "", "stream", "truncate", "orders", "--before", "3")
	shop.expect(0, "", "stream", "truncate", "empty", "--before", "4")

	target := cli{t: t, binary: newBinary}
	target.expect(0, "", "keyfile", "create", dir+"/keyfile")
	target.endpoints, _ = startNode(t, newBinary, dir+"/new", "--init", "--keyfile", dir+"/keyfile", "--listen-peer", porttest.Reserve(t),
		"--admin-credential-out", dir+"/credential")
	target.credential = awaitFile(t, dir+"/credential")
	migrate := []string{"migrate", data + "/1", data + "/2", data + "/3", "--old-binary", oldBinary, "--old-keyfile", dir + "/old.keyfile",
		"--old-credential", "@" + dir + "/old.credential", "--credentials", dir + "/tenants.json", "--work-dir", dir, "--json"}
	target.expect(8, "stop all nodes", migrate...)
	for _, stop := range stops {
		stop()
	}
	before := fileSums(t, data)
	target.expect(1, "keyfile", append(migrate, "--old-keyfile", dir+"/keyfile")...)
	target.expect(0, `{"name":"shop","keys":2,"streams":3,"records":4,"migrated_before":false}`, migrate...)
	saved := awaitFile(t, dir+"/tenants.json")
	target.expect(0, `{"name":"idle","keys":0,"streams":0,"records":0,"migrated_before":true}`, migrate...)
	if !maps.Equal(before, fileSums(t, data)) || saved != awaitFile(t, dir+"/tenants.json") {
		t.Error("the old directories or the saved credentials have changed")
	}

	var credentials map[string]string
	must(t, json.Unmarshal([]byte(saved), &credentials))
	cl, err := client.Open(t.Context(), client.Options{Endpoints: []string{target.endpoints}, Credential: credentials["shop"], Timeout: patience})
	must(t, err)
	defer cl.Close()
	if item, err := cl.Get(t.Context(), []byte{0, 0xff}); err != nil || string(item.Value) != "\xfe\x00" {
		t.Errorf("the binary key: %+v, %v", item, err)
	}
	if item, err := cl.Get(t.Context(), []byte("session")); err != nil || item.Expires.UnixMilli() != session.ExpiresMs {
		t.Errorf("the key that expires at %d: %+v, %v", session.ExpiresMs, item, err)
	}
	if r, err := cl.Latest(t.Context(), "orders", 9); err != nil || len(r) != 1 || r[0].Seq != 3 || string(r[0].Body) != "three" {
		t.Errorf("the truncated stream: %+v, %v", r, err)
	}
	if a, err := cl.Append(t.Context(), "empty", []client.Record{{}}, client.AppendOptions{}); err != nil || a.FirstSeq != 4 {
		t.Errorf("append to the wholly truncated stream: %+v, %v", a, err)
	}
}
