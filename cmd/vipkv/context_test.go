package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// contextShell runs command lines with an environment.
type contextShell struct {
	t   *testing.T
	env map[string]string
}

func newContextShell(t *testing.T) *contextShell {
	return &contextShell{t: t, env: map[string]string{"HOME": t.TempDir()}}
}

func (s *contextShell) app(out *bytes.Buffer) *app {
	return &app{in: strings.NewReader(""), out: out, err: out, env: func(name string) string { return s.env[name] }}
}

// want runs a command line, checks its exit code and that its output contains text, and returns the output.
func (s *contextShell) want(code int, text, line string, more ...string) string {
	s.t.Helper()
	var out bytes.Buffer
	got := run(s.t.Context(), s.app(&out), append(strings.Fields(line), more...))
	if got != code || !strings.Contains(out.String(), text) {
		s.t.Errorf("%s: exit %d, want %d and %q:\n%s", line, got, code, text, &out)
	}
	return out.String()
}

func TestContextCommands(t *testing.T) {
	cluster, s := clienttest.Start(t, 1), newContextShell(t)
	key, endpoint := cluster.Tenant("t"), cluster.Endpoints()[0]
	s.want(exitOK, `{"contexts":[]}`, "context list --json")
	s.want(exitNotFound, "no context is selected", "context show")
	s.want(exitUsage, "at least one endpoint", "context set a --credential "+key)
	s.want(exitUsage, "not host:port", "context set a -e https://"+endpoint)
	s.want(exitUsage, "characters, not", "context set a -e "+endpoint+" --credential "+key[:40])
	s.want(exitUsage, "cannot name", "context set a/b -e "+endpoint)
	s.want(exitUsage, "nothing to set", "context set a")
	s.want(exitOK, "which is selected", "context set a -e "+endpoint, "--credential", "@"+writeFile(t, "key", key+"\n"))
	s.want(exitUsage, "contains no credential", "context set a --credential", "@"+writeFile(t, "key", ""))
	s.want(exitOK, "", "kv put k v")
	s.want(exitDenied, "used context a", "tenant list")
	s.want(exitOK, "", "context set a --admin-credential "+cluster.AdminCredential())
	s.want(exitOK, "NAME", "tenant list")
	s.want(exitOK, "v\n", "kv get k")
	s.want(exitOK, "", "kv put empty", "")
	s.want(exitUsage, "cursor: holds an empty value", "watch --cursor empty")
	secret := strings.Split(key, "_")[2]
	for _, line := range []string{"context show", "context show a --json", "context list", "context list --json"} {
		if out := s.want(exitOK, endpoint, line); strings.Contains(out, secret) {
			t.Errorf("%s shows the secret: %s", line, out)
		}
	}
	s.want(exitOK, key, "context show --secrets")
	s.want(exitOK, "vipkv context use b", "context set b -e "+endpoint)
	s.want(exitOK, "a\nb\n", "__complete context use", "")
	s.want(exitNotFound, `no context "c"`, "context use c")
	s.want(exitUsage, `no context "c"`, "kv get k --context c")
	s.want(exitUsage, "--context is empty", "kv get k --context=")
	s.want(exitOK, "", "context use b")
	s.want(exitUsage, "no credential", "kv get k")
	s.want(exitOK, "v\n", "kv get k --credential "+key)
	s.want(exitOK, "v\n", "kv get k --context a")
	s.want(exitOK, "", "context delete b")
	s.want(exitNotFound, "", "context delete b")
	s.want(exitUsage, "no credential", "kv get k")
	s.want(exitOK, "", "context use a")
	s.want(exitOK, "", "context use --none")
	s.want(exitUsage, "no credential", "kv get k")
	s.env["VIPKV_CONTEXT"] = "a"
	s.want(exitOK, "v\n", "kv get k")
	s.want(exitOK, "completion", "--help")
}

func TestFlagsAndEnvironmentWinOverTheContext(t *testing.T) {
	own, other, s := clienttest.Start(t, 2), clienttest.Start(t, 1), newContextShell(t)
	first, second, foreign := own.Tenant("first"), own.Tenant("second"), other.Tenant("t")
	endpoints, otherEndpoint := strings.Join(own.Endpoints(), ","), other.Endpoints()[0]
	s.want(exitOK, "", "context set own -e "+endpoints+" --credential "+first)
	s.want(exitOK, "", "kv put who first -e "+own.Endpoints()[1])
	s.want(exitOK, "", "kv put who second --credential "+second)
	s.want(exitOK, "first", "kv get who")
	s.want(exitUsage, "is for "+endpoints+" only", "kv get who -e "+otherEndpoint)
	s.want(exitUsage, "is for "+endpoints+" only", "kv get who -e "+endpoints+","+otherEndpoint)
	s.want(exitUsage, "no credential", "kv get who --credential=")
	s.want(exitUsage, "no credential", "kv get who --endpoints=")
	s.want(exitUsage, "no credential", "kv get who --credential", "@"+writeFile(t, "empty", ""))

	// A script that gives only the credential of another cluster means the default endpoint.
	s.env["VIPKV_CREDENTIAL"] = foreign
	wantDefaultEndpoint := func() {
		t.Helper()
		c, err := s.app(new(bytes.Buffer)).connection()
		if err != nil || strings.Join(c.Endpoints, ",") != defaultListen || c.Credential != foreign {
			t.Errorf("got %v, %v", c.Endpoints, err)
		}
	}
	wantDefaultEndpoint()
	s.env["VIPKV_ENDPOINTS"] = otherEndpoint
	s.want(exitNotFound, "", "kv get who")
	s.want(exitOK, "first", "kv get who --context own")
	s.want(exitOK, "unset VIPKV_ENDPOINTS VIPKV_CREDENTIAL", "context use own")

	// Scripts do not depend on the file.
	if err := os.WriteFile(filepath.Join(s.env["HOME"], ".config/vipkv/contexts.json"), []byte("\n{]"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.want(exitNotFound, "", "kv get who")
	delete(s.env, "VIPKV_ENDPOINTS")
	wantDefaultEndpoint()
	delete(s.env, "VIPKV_CREDENTIAL")
	s.want(exitOther, "contexts.json: line 2", "kv get who")
}

func TestDemoWithoutAPlaceForItsContext(t *testing.T) {
	s := newContextShell(t)
	s.env["HOME"] = writeFile(t, "no directory", "")
	var out bytes.Buffer
	d := &demo{a: s.app(&out), exe: "/opt/my tools/vipkv", absolute: "/srv/demo"}
	ready := demoReady{Endpoints: []string{"127.0.0.1:1"}}
	d.saveContext(&ready)
	steps := d.firstSteps(ready)
	if !strings.Contains(out.String(), "continuing without a context") || !strings.Contains(steps, "export VIPKV_ENDPOINTS=") ||
		!strings.Contains(steps, "'/opt/my tools/vipkv' status --credential @/srv/demo/admin.credential") {
		t.Errorf("%s%s", &out, steps)
	}
}

func TestShellQuote(t *testing.T) {
	for _, text := range []string{"", "/a/b", "a b", "it's", "a$HOME/b", "~", "a\nb", "a;b", "*"} {
		out, err := exec.Command("sh", "-c", "printf %s "+shellQuote(text)).Output()
		if err != nil || string(out) != text {
			t.Errorf("%q became %q: %v", text, out, err)
		}
	}
}
