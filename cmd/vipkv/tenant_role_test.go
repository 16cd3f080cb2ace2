package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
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
		if code, _, errs := vipkv(t, "", strings.Fields(line)...); code != cli.ExitUsage || !strings.Contains(errs, says) {
			t.Errorf("%s: exit %d: %s", line, code, errs)
		}
	}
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
	want(cli.ExitOK, "is set", "tenant role set demo web --allow read:user/ --allow append:room/ --deny read:user/secret")
	want(cli.ExitOK, "web   deny    read     user/secret", "tenant role list demo")
	want(cli.ExitOK, `"deny":[{"action":"read","prefix":"user/secret"}]`, "tenant role show demo web --json")
	want(cli.ExitNotFound, "no role", "tenant credential create demo --role wep")
	want(cli.ExitOK, "", "kv put user/1 ada")

	var created struct {
		Credential, Role string
		CreatedMs        int64 `json:"created_ms"`
		ExpiresMs        int64 `json:"expires_ms"`
	}
	out := want(cli.ExitOK, "", "tenant credential create demo --role web --expires 30d --json")
	if err := json.Unmarshal([]byte(out), &created); err != nil || created.Role != "web" ||
		(time.Duration(created.ExpiresMs-created.CreatedMs)*time.Millisecond).Round(time.Hour) != 30*24*time.Hour {
		t.Fatalf("%s: %v", out, err)
	}
	want(cli.ExitOK, "EXPIRES", "tenant credential list demo")
	key := filepath.Join(t.TempDir(), "demo.key")
	want(cli.ExitNotFound, "no tenant", "tenant token-key create nobody", key)
	want(cli.ExitOK, "created", "tenant token-key create demo", key)
	want(cli.ExitConflict, "exists already", "tenant token-key create demo", key)
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the private key's file: %v, %v", info, err)
	}
	want(cli.ExitOK, "EdDSA", "tenant token-key list demo")
	want(cli.ExitUsage, "15 minutes", "token sign --role web --expires 16m", key)
	for _, algorithm := range []string{"ES256", "RS256"} {
		want(cli.ExitOK, algorithm, "tenant token-key create demo --json --algorithm", algorithm, key+algorithm)
		want(cli.ExitOK, "ada", "kv get user/1 --credential", want(cli.ExitOK, "", "token sign --role web", key+algorithm))
	}
	for _, credential := range []string{created.Credential, want(cli.ExitOK, "", "token sign --role web --expires 15m", key)} {
		alone := shell.app(new(bytes.Buffer))
		alone.Credential, alone.Env = credential, func(name string) string {
			return map[string]string{"VIPKV_CONTEXT_FILE": shell.env["VIPKV_CONTEXT_FILE"]}[name]
		}
		if got := alone.ResolveEndpoints(); got[0] != d.ready.Endpoints[0] {
			t.Errorf("the context does not recognise the credential's cluster: %v", got)
		}
		want(cli.ExitOK, "ada", "kv get user/1 --credential", credential)
		want(cli.ExitOK, "", "stream append room/1 hello --credential", credential)
		want(cli.ExitDenied, `may not write the key "user/1"`, "kv put user/1 eve --credential", credential)
		want(cli.ExitDenied, "may not read all keys", "kv scan --prefix user/ --credential", credential)
	}

	want(cli.ExitOK, `"prefix":"a,b"`, "tenant role set demo literal --json --hex --allow read:612c62")
	for _, command := range []string{"kv scan", "kv scan --json", "kv del-range", "stream list"} {
		want(cli.ExitOK, "nothing begins with", command+" --prefix user/,room/")
	}
	want(cli.ExitOK, "", "kv put a,b v")
	if out := want(cli.ExitOK, "a,b", "kv scan --prefix a,"); strings.Contains(out, "warning") {
		t.Errorf("a prefix that finds a key: %s", out)
	}

	viewer := want(cli.ExitOK, "", "cluster credential create --role viewer")
	want(cli.ExitOK, "demo", "tenant list --credential", viewer)
	want(cli.ExitDenied, "may change nothing", "tenant role delete demo web --credential", viewer)
	want(cli.ExitUsage, "viewer, backup or admin", "cluster credential create --role web")
	want(cli.ExitOK, "its credentials (1)", "tenant role delete demo web")
	want(cli.ExitNotFound, "no role", "tenant role show demo web")
	revoke := "vipkv tenant credential revoke demo " + strings.Split(created.Credential, "_")[1]
	want(cli.ExitOK, revoke, "tenant role set demo web --allow all:")
	if out := want(cli.ExitOK, "is set", "tenant role set demo web --allow read:"); strings.Contains(out, "warning") {
		t.Errorf("replacing the grants of a role: %s", out)
	}
}
