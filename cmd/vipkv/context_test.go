package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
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

func (s *contextShell) app(out *bytes.Buffer) *cli.App {
	return &cli.App{In: strings.NewReader(""), Out: out, Err: out, Env: func(name string) string { return s.env[name] }}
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
	s.want(cli.ExitOK, `{"contexts":[]}`, "context list --json")
	s.want(cli.ExitNotFound, "no context is selected", "context show")
	s.want(cli.ExitUsage, "at least one endpoint", "context set a --credential "+key)
	s.want(cli.ExitUsage, "not host:port", "context set a -e https://"+endpoint)
	s.want(cli.ExitUsage, "characters, not", "context set a -e "+endpoint+" --credential "+key[:40])
	s.want(cli.ExitUsage, "cannot name", "context set a/b -e "+endpoint)
	s.want(cli.ExitUsage, "nothing to set", "context set a")
	s.want(cli.ExitOK, "which is selected", "context set a -e "+endpoint, "--credential", "@"+writeFile(t, "key", key+"\n"))
	s.want(cli.ExitUsage, "contains no credential", "context set a --credential", "@"+writeFile(t, "key", ""))
	s.want(cli.ExitOK, "", "kv put k v")
	s.want(cli.ExitDenied, "used context a", "tenant list")
	s.want(cli.ExitOK, "", "context set a --admin-credential "+cluster.AdminCredential())
	s.want(cli.ExitOK, "NAME", "tenant list")
	s.want(cli.ExitOK, "v\n", "kv get k")
	s.want(cli.ExitOK, "", "kv put empty", "")
	s.want(cli.ExitUsage, "cursor: holds an empty value", "watch --cursor empty")
	secret := strings.Split(key, "_")[2]
	for _, line := range []string{"context show", "context show a --json", "context list", "context list --json"} {
		if out := s.want(cli.ExitOK, endpoint, line); strings.Contains(out, secret) {
			t.Errorf("%s shows the secret: %s", line, out)
		}
	}
	s.want(cli.ExitOK, key, "context show --secrets")
	s.want(cli.ExitOK, "vipkv context use b", "context set b -e "+endpoint)
	s.want(cli.ExitOK, "a\nb\n", "__complete context use", "")
	s.want(cli.ExitNotFound, `no context "c"`, "context use c")
	s.want(cli.ExitUsage, `no context "c"`, "kv get k --context c")
	s.want(cli.ExitUsage, "--context is empty", "kv get k --context=")
	s.want(cli.ExitOK, "", "context use b")
	s.want(cli.ExitUsage, "no credential", "kv get k")
	s.want(cli.ExitOK, "v\n", "kv get k --credential "+key)
	s.want(cli.ExitOK, "v\n", "kv get k --context a")
	s.want(cli.ExitOK, "", "context delete b")
	s.want(cli.ExitNotFound, "", "context delete b")
	s.want(cli.ExitUsage, "no credential", "kv get k")
	s.want(cli.ExitOK, "", "context use a")
	s.want(cli.ExitOK, "", "context use --none")
	s.want(cli.ExitUsage, "no credential", "kv get k")
	s.env["VIPKV_CONTEXT"] = "a"
	s.want(cli.ExitOK, "v\n", "kv get k")
	s.want(cli.ExitOK, "completion", "--help")
}

func TestFlagsAndEnvironmentWinOverTheContext(t *testing.T) {
	own, other, s := clienttest.Start(t, 2), clienttest.Start(t, 1), newContextShell(t)
	first, second, foreign := own.Tenant("first"), own.Tenant("second"), other.Tenant("t")
	endpoints, otherEndpoint := strings.Join(own.Endpoints(), ","), other.Endpoints()[0]
	s.want(cli.ExitOK, "", "context set own -e "+endpoints+" --credential "+first)
	s.want(cli.ExitOK, "", "kv put who first -e "+own.Endpoints()[1])
	s.want(cli.ExitOK, "", "kv put who second --credential "+second)
	s.want(cli.ExitOK, "first", "kv get who")
	s.want(cli.ExitUsage, "is for "+endpoints+" only", "kv get who -e "+otherEndpoint)
	s.want(cli.ExitUsage, "is for "+endpoints+" only", "kv get who -e "+endpoints+","+otherEndpoint)
	s.want(cli.ExitUsage, "no credential", "kv get who --credential=")
	s.want(cli.ExitUsage, "no credential", "kv get who --endpoints=")
	s.want(cli.ExitUsage, "no credential", "kv get who --credential", "@"+writeFile(t, "empty", ""))

	// A script that gives only the credential of another cluster means the default endpoint.
	s.env["VIPKV_CREDENTIAL"] = foreign
	wantDefaultEndpoint := func() {
		t.Helper()
		c, err := s.app(new(bytes.Buffer)).Connection()
		if err != nil || strings.Join(c.Endpoints, ",") != cli.DefaultListen || c.Credential != foreign {
			t.Errorf("got %v, %v", c.Endpoints, err)
		}
	}
	wantDefaultEndpoint()
	s.env["VIPKV_ENDPOINTS"] = otherEndpoint
	s.want(cli.ExitNotFound, "", "kv get who")
	s.want(cli.ExitOK, "first", "kv get who --context own")
	s.want(cli.ExitOK, "unset VIPKV_ENDPOINTS VIPKV_CREDENTIAL", "context use own")

	// Scripts do not depend on the file.
	if err := os.WriteFile(filepath.Join(s.env["HOME"], ".config/vipkv/contexts.json"), []byte("\n{]"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.want(cli.ExitNotFound, "", "kv get who")
	delete(s.env, "VIPKV_ENDPOINTS")
	wantDefaultEndpoint()
	delete(s.env, "VIPKV_CREDENTIAL")
	s.want(cli.ExitOther, "contexts.json: line 2", "kv get who")
}
