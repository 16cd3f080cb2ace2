package main

import (
	"bytes"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/input"
	"github.com/vipkv/vipkv/proto/wait"
)

func TestEveryCommandHasAHeadingInTheHelp(t *testing.T) {
	for _, c := range newRoot(&app{}).Commands() {
		if c.GroupID == "" && c.Runnable() && !c.Hidden && c.Name() != "version" {
			t.Errorf("add %s to a section in addCommands", c.Name())
		}
	}
}

func TestADenialSaysWhereTheCredentialCameFrom(t *testing.T) {
	cluster, s := clienttest.Start(t, 1), newContextShell(t)
	key := cluster.Tenant("t")
	file := writeFile(t, "key", key)
	s.want(exitOK, "", "context set a -e "+cluster.Endpoints()[0]+" --credential "+key)
	s.want(exitDenied, "context a and its credential", "tenant list")
	s.want(exitDenied, "came from the file "+file, "tenant list --credential", "@"+file)
	if out := s.want(exitDenied, "came from --credential", "tenant list --credential "+key); strings.Contains(out, "context") {
		t.Errorf("the context is blamed: %s", out)
	}
	s.env["VIPKV_CREDENTIAL"] = key
	s.want(exitDenied, "unset VIPKV_CREDENTIAL", "tenant list")
	s.want(exitDenied, "context a and its credential", "tenant list --context a")

	s.env["VIPKV_CREDENTIAL"] = ""
	for flags, warns := range map[string]bool{"": true, "--json": true, "--context a": false, "--credential " + key: false} {
		var out bytes.Buffer
		a := s.app(&out)
		a.isSet = func(name string) bool { _, ok := s.env[name]; return ok }
		code := run(t.Context(), a, strings.Fields("kv put k v "+flags))
		if code != exitOK || strings.Contains(out.String(), "VIPKV_CREDENTIAL is set but empty") != warns {
			t.Errorf("%q: exit %d: %s", flags, code, &out)
		}
	}
}

func TestListsAreReadable(t *testing.T) {
	cluster, s := clienttest.Start(t, 1), newContextShell(t)
	s.env["VIPKV_ENDPOINTS"], s.env["VIPKV_CREDENTIAL"] = cluster.Endpoints()[0], cluster.Tenant("t")
	const body = `{"text":"a \"b\""}`
	s.want(exitOK, "", "kv put a/1", body)
	s.want(exitOK, "", "kv put a/2", "\"x\\n\"")
	s.want(exitOK, "", "kv put --hex 62 "+strings.Repeat("ff", 2048))
	s.want(exitOK, "(2.0 KiB of binary data)", "kv list")
	s.want(exitOK, `"\"x\\n\""`, "kv scan --prefix a/")
	if out := s.want(exitOK, body, "kv scan a/"); strings.Contains(out, "binary") {
		t.Errorf("the prefix was ignored: %s", out)
	}
	s.want(exitUsage, "either", "kv scan a/ --prefix b")
	s.want(exitOK, "", "kv delete a/1")
	s.want(exitNotFound, "", "kv get a/1")
	s.want(exitOK, "", "stream append room/1", body, "\x1b[2J\"")
	s.want(exitOK, body, "stream read room/1")
	s.want(exitOK, `"\x1b[2J\""`, "stream read room/1")
	s.want(exitOK, "room/1", "stream list room/")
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
		return "--credential=" + strings.TrimSpace(want(exitOK, "", "tenant credential create acme "+arguments))
	}
	want(exitOK, "", "tenant create acme")
	want(exitOK, "", "tenant quota set acme --units 500")
	want(exitOK, "", "tenant set acme --history 2d")
	want(exitOK, "", "tenant role set acme reader --allow read:")
	want(exitOK, "", "tenant role set acme user --allow read:user/")
	own, reader, user := credential(""), credential("--role reader"), credential("--role user")
	want(exitOK, "units a second 500, storage unlimited, weight 1\nhistory: 2d\n", "tenant show acme")
	want(exitOK, `"history_ms":172800000`, "tenant show acme --json")

	want(exitOK, `"tenant":"demo"`, "tenant quota show --json")
	want(exitOK, `"units_per_second":500`, "tenant quota show --json", own)
	want(exitOK, "500", "tenant quota show acme", reader)
	want(exitDenied, "", "tenant quota show demo", own)
	want(exitDenied, "", "tenant quota show --default", own)
	want(exitDenied, "", "tenant usage demo", own)
	if out := want(exitDenied, "role show", "tenant usage", user); strings.Contains(out, "admin") {
		t.Errorf("a denied role gets a hint about the admin credential: %s", out)
	}

	want(exitOK, "", "kv put k v")
	want(exitOK, "", "kv put k v", own)
	for all := ""; !strings.Contains(all, "acme") || !strings.Contains(all, "demo"); all = want(exitOK, "", "tenant usage --from -2h") {
		if err := (wait.Real{}).Sleep(t.Context(), 200*time.Millisecond); err != nil || t.Failed() {
			t.FailNow()
		}
	}
	usage := want(exitOK, "acme", "tenant usage --from -2h", own)
	if strings.Contains(usage, "demo") {
		t.Errorf("a tenant sees the usage of another: %s", usage)
	}
	printed := regexp.MustCompile(`\d{4}-\d\d-\d\d[ T][\d:.Z]+`).FindAllString(usage+want(exitOK, "", "tenant list")+
		want(exitOK, "", "tenant credential list acme")+want(exitOK, "", "tenant key show acme"), -1)
	for _, text := range printed {
		if _, err := input.ParseTimestamp(text); err != nil || len(printed) < 4 {
			t.Errorf("one of %d printed times: %v", len(printed), err)
		}
	}

	file := filepath.Join(dir, "acme.ndjson.gz")
	want(exitOK, "from tenant acme: keys: 1", "export --file", file, reader)
	want(exitOK, "keys: 1", "import --format export --dry-run --file", file)
}
