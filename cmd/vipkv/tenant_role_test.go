package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/authz"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestPermissionUsageErrors(t *testing.T) {
	private := writeFile(t, "private.pem", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n")
	for line, says := range map[string]string{
		"tenant role set acme r":                                  "--allow is missing",
		"tenant role set acme r --deny read:a":                    "--allow is missing",
		"tenant role set acme r --allow read":                     "no colon",
		"tenant role set acme r --allow reed:a":                   `unknown action "reed"`,
		"tenant role set acme r --allow :a":                       `unknown action ""`,
		"tenant role set acme r --allow all: --deny read:secret*": "no wildcards",
		"tenant role set acme r --allow all: --deny read:a/,b/":   "a comma",
		"tenant role set acme r --allow read:a/,write:b/":         "repeat --allow",
		"tenant token-key create acme k --algorithm HS256":        "ES256",
		"kv del-range --prefix a/ --prefix b/":                    "only once",
		"kv scan --prefix a/ --prefix b/":                         "only once",
		"stream list --prefix a/ --prefix b/":                     "only once",
		"tenant role set acme r --hex --allow read:zz":            "not hexadecimal",
		"tenant credential create acme --role=":                   "--role is empty",
		"tenant credential create acme --expires 0s":              "must be positive",
		"cluster credential create --expires -1h":                 "--expires",
		"tenant token-key add acme " + private:                    "PUBLIC KEY",
		"token sign " + private:                                   "--role",
		"token sign --role r " + private:                          "no unencrypted private key",
	} {
		if code, _, errs := vipkv(t, "", strings.Fields(line)...); code != exitUsage || !strings.Contains(errs, says) {
			t.Errorf("%s: exit %d: %s", line, code, errs)
		}
	}
}

func FuzzParseGrants(f *testing.F) {
	f.Add("read,all:a:b,c")
	f.Fuzz(func(t *testing.T, value string) {
		grants, err := parseGrants("--allow", []string{value}, codec{})
		if err != nil {
			return
		}
		_, prefix, _ := strings.Cut(value, ":")
		if len(grants) == 0 || string(grants[0].Prefix) != prefix {
			t.Fatalf("%v", grants)
		}
		if _, err := authz.Compile(&vipkvpb.Role{Allow: grants[:1]}); err != nil && len(prefix) <= authz.PrefixBytesMax {
			t.Fatal(err)
		}
	})
}

// The commands of docs/tenants/permissions.md work on a real node.
func TestPermissionCommands(t *testing.T) {
	dir := t.TempDir()
	d := startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json"),
		"VIPKV_ENDPOINTS": d.ready.Endpoints[0]}}
	want := func(code int, text, line string, more ...string) string {
		t.Helper()
		return strings.TrimSpace(shell.want(code, text, "--timeout 5m "+line, more...))
	}
	want(exitOK, "is set", "tenant role set demo web --allow read:user/ --allow append:room/ --deny read:user/secret")
	want(exitOK, "web   deny    read     user/secret", "tenant role list demo")
	want(exitOK, `"deny":[{"action":"read","prefix":"user/secret"}]`, "tenant role show demo web --json")
	want(exitNotFound, "no role", "tenant credential create demo --role wep")
	want(exitOK, "", "kv put user/1 ada")

	var created struct {
		Credential, Role string
		CreatedMs        int64 `json:"created_ms"`
		ExpiresMs        int64 `json:"expires_ms"`
	}
	out := want(exitOK, "", "tenant credential create demo --role web --expires 30d --json")
	if err := json.Unmarshal([]byte(out), &created); err != nil || created.Role != "web" ||
		(time.Duration(created.ExpiresMs-created.CreatedMs)*time.Millisecond).Round(time.Hour) != 30*24*time.Hour {
		t.Fatalf("%s: %v", out, err)
	}
	want(exitOK, "EXPIRES", "tenant credential list demo")
	key := filepath.Join(t.TempDir(), "demo.key")
	want(exitNotFound, "no tenant", "tenant token-key create nobody", key)
	want(exitOK, "created", "tenant token-key create demo", key)
	want(exitConflict, "exists already", "tenant token-key create demo", key)
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the private key's file: %v, %v", info, err)
	}
	want(exitOK, "EdDSA", "tenant token-key list demo")
	want(exitUsage, "15 minutes", "token sign --role web --expires 16m", key)
	for _, algorithm := range []string{"ES256", "RS256"} {
		want(exitOK, algorithm, "tenant token-key create demo --json --algorithm", algorithm, key+algorithm)
		want(exitOK, "ada", "kv get user/1 --credential", want(exitOK, "", "token sign --role web", key+algorithm))
	}
	for _, credential := range []string{created.Credential, want(exitOK, "", "token sign --role web --expires 15m", key)} {
		alone := shell.app(new(bytes.Buffer))
		alone.credential, alone.env = credential, func(name string) string {
			return map[string]string{"VIPKV_CONTEXT_FILE": shell.env["VIPKV_CONTEXT_FILE"]}[name]
		}
		if got := alone.resolveEndpoints(); got[0] != d.ready.Endpoints[0] {
			t.Errorf("the context does not recognise the credential's cluster: %v", got)
		}
		want(exitOK, "ada", "kv get user/1 --credential", credential)
		want(exitOK, "", "stream append room/1 hello --credential", credential)
		want(exitDenied, `may not write the key "user/1"`, "kv put user/1 eve --credential", credential)
		want(exitDenied, "may not read all keys", "kv scan --prefix user/ --credential", credential)
	}

	want(exitOK, `"prefix":"a,b"`, "tenant role set demo literal --json --hex --allow read:612c62")
	for _, command := range []string{"kv scan", "kv scan --json", "kv del-range", "stream list"} {
		want(exitOK, "nothing begins with", command+" --prefix user/,room/")
	}
	want(exitOK, "", "kv put a,b v")
	if out := want(exitOK, "a,b", "kv scan --prefix a,"); strings.Contains(out, "warning") {
		t.Errorf("a prefix that finds a key: %s", out)
	}

	viewer := want(exitOK, "", "cluster credential create --role viewer")
	want(exitOK, "demo", "tenant list --credential", viewer)
	want(exitDenied, "may change nothing", "tenant role delete demo web --credential", viewer)
	want(exitUsage, "viewer, backup or admin", "cluster credential create --role web")
	want(exitOK, "its credentials (1)", "tenant role delete demo web")
	want(exitNotFound, "no role", "tenant role show demo web")
	revoke := "vipkv tenant credential revoke demo " + strings.Split(created.Credential, "_")[1]
	want(exitOK, revoke, "tenant role set demo web --allow all:")
	if out := want(exitOK, "is set", "tenant role set demo web --allow read:"); strings.Contains(out, "warning") {
		t.Errorf("replacing the grants of a role: %s", out)
	}
}
