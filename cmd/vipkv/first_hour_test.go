package main

import (
	"bytes"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/wait"
)

func TestEveryCommandHasAHeadingInTheHelp(t *testing.T) {
	for _, c := range newRoot(&cli.App{}).Commands() {
		if c.GroupID == "" && c.Runnable() && !c.Hidden && c.Name() != "version" {
			t.Errorf("add %s to a section in addCommands", c.Name())
		}
	}
}

func TestADenialSaysWhereTheCredentialCameFrom(t *testing.T) {
	cluster, s := clienttest.Start(t, 1), newContextShell(t)
	key := cluster.Tenant("t")
	file := writeFile(t, "key", key)
	s.want(cli.ExitOK, "", "context set a -e "+cluster.Endpoints()[0]+" --credential "+key)
	s.want(cli.ExitDenied, "context a and its credential", "tenant list")
	s.want(cli.ExitDenied, "came from the file "+file, "tenant list --credential", "@"+file)
	if out := s.want(cli.ExitDenied, "came from --credential", "tenant list --credential "+key); strings.Contains(out, "context") {
		t.Errorf("the context is blamed: %s", out)
	}
	s.env["VIPKV_CREDENTIAL"] = key
	s.want(cli.ExitDenied, "unset VIPKV_CREDENTIAL", "tenant list")
	s.want(cli.ExitDenied, "context a and its credential", "tenant list --context a")

	s.env["VIPKV_CREDENTIAL"] = ""
	for flags, warns := range map[string]bool{"": true, "--json": true, "--context a": false, "--credential " + key: false} {
		var out bytes.Buffer
		a := s.app(&out)
		a.IsSet = func(name string) bool { _, ok := s.env[name]; return ok }
		code := run(t.Context(), a, strings.Fields("kv put k v "+flags))
		if code != cli.ExitOK || strings.Contains(out.String(), "VIPKV_CREDENTIAL is set but empty") != warns {
			t.Errorf("%q: exit %d: %s", flags, code, &out)
		}
	}
}

func TestListsAreReadable(t *testing.T) {
	cluster, s := clienttest.Start(t, 1), newContextShell(t)
	s.env["VIPKV_ENDPOINTS"], s.env["VIPKV_CREDENTIAL"] = cluster.Endpoints()[0], cluster.Tenant("t")
	const body = `{"text":"a \"b\""}`
	s.want(cli.ExitOK, "", "kv put a/1", body)
	s.want(cli.ExitOK, "", "kv put a/2", "\"x\\n\"")
	s.want(cli.ExitOK, "", "kv put --hex 62 "+strings.Repeat("ff", 2048))
	s.want(cli.ExitOK, "(2.0 KiB of binary data)", "kv list")
	s.want(cli.ExitOK, `"\"x\\n\""`, "kv scan --prefix a/")
	if out := s.want(cli.ExitOK, body, "kv scan a/"); strings.Contains(out, "binary") {
		t.Errorf("the prefix was ignored: %s", out)
	}
	s.want(cli.ExitUsage, "either", "kv scan a/ --prefix b")
	s.want(cli.ExitOK, "", "kv delete a/1")
	s.want(cli.ExitNotFound, "", "kv get a/1")
	s.want(cli.ExitOK, "", "stream append room/1", body, "\x1b[2J\"")
	s.want(cli.ExitOK, body, "stream read room/1")
	s.want(cli.ExitOK, `"\x1b[2J\""`, "stream read room/1")
	s.want(cli.ExitOK, "room/1", "stream list room/")
}

func TestATenantSeesItsOwnQuotaAndUsage(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: waits until usage is stored")
	}
	dir := t.TempDir()
	startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	s := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json")}}
	want := func(code int, text, line string, more ...string) string {
		t.Helper()
		return s.want(code, text, "--timeout 5m "+line, more...)
	}
	credential := func(arguments string) string {
		return "--credential=" + strings.TrimSpace(want(cli.ExitOK, "", "tenant credential create acme "+arguments))
	}
	want(cli.ExitOK, "", "tenant create acme")
	want(cli.ExitOK, "", "tenant quota set acme --units 500")
	want(cli.ExitOK, "", "tenant set acme --history 2d")
	want(cli.ExitOK, "", "tenant role set acme reader --allow read:")
	want(cli.ExitOK, "", "tenant role set acme user --allow read:user/")
	own, reader, user := credential(""), credential("--role reader"), credential("--role user")
	want(cli.ExitOK, "units a second 500, storage unlimited, weight 1\nhistory: 2d\n", "tenant show acme")
	want(cli.ExitOK, `"history_ms":172800000`, "tenant show acme --json")

	want(cli.ExitOK, `"tenant":"demo"`, "tenant quota show --json")
	want(cli.ExitOK, `"units_per_second":500`, "tenant quota show --json", own)
	want(cli.ExitOK, "500", "tenant quota show acme", reader)
	want(cli.ExitDenied, "", "tenant quota show demo", own)
	want(cli.ExitDenied, "", "tenant quota show --default", own)
	want(cli.ExitDenied, "", "tenant usage demo", own)
	if out := want(cli.ExitDenied, "role show", "tenant usage", user); strings.Contains(out, "admin") {
		t.Errorf("a denied role gets a hint about the admin credential: %s", out)
	}

	want(cli.ExitOK, "", "kv put k v")
	want(cli.ExitOK, "", "kv put k v", own)
	for all := ""; !strings.Contains(all, "acme") || !strings.Contains(all, "demo"); all = want(cli.ExitOK, "", "tenant usage --from -2h") {
		if err := (wait.Real{}).Sleep(t.Context(), 200*time.Millisecond); err != nil || t.Failed() {
			t.FailNow()
		}
	}
	usage := want(cli.ExitOK, "acme", "tenant usage --from -2h", own)
	if strings.Contains(usage, "demo") {
		t.Errorf("a tenant sees the usage of another: %s", usage)
	}
	printed := regexp.MustCompile(`\d{4}-\d\d-\d\d[ T][\d:.Z]+`).FindAllString(usage+want(cli.ExitOK, "", "tenant list")+
		want(cli.ExitOK, "", "tenant credential list acme")+want(cli.ExitOK, "", "tenant key show acme"), -1)
	for _, text := range printed {
		if _, err := input.ParseTimestamp(text); err != nil || len(printed) < 4 {
			t.Errorf("one of %d printed times: %v", len(printed), err)
		}
	}

	file := filepath.Join(dir, "acme.ndjson.gz")
	want(cli.ExitOK, "from tenant acme: keys: 1", "export --file", file, reader)
	want(cli.ExitOK, "keys: 1", "import --format export --dry-run --file", file)
}
