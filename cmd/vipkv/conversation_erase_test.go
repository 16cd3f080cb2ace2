package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
)

func TestReplayOfErasures(t *testing.T) {
	dir := t.TempDir()
	startDemo(t, dir, "--nodes", "1", "--set", "tick-interval=20ms")
	shell := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(dir, "contexts.json")}}
	list := filepath.Join(t.TempDir(), "erased.csv")
	want := func(code int, output, command string, more ...string) {
		t.Helper()
		if out := shell.want(code, "", "--timeout 5m "+command, more...); !regexp.MustCompile(output).MatchString(out) {
			t.Errorf("%s: got %s, want %s", command, out, output)
		}
	}
	const erase, reminder = "conversation erase-user ", `replay your list .* --tenant `
	want(cli.ExitOK, ``, "conversation add room ada bob cy")
	for _, user := range []string{"ada", "bob", "cy"} {
		want(cli.ExitOK, ``, "conversation send room old --user "+user)
	}
	want(cli.ExitOK, reminder+"copy", "tenant clone demo --as copy")
	want(cli.ExitOK, `"erased_at":"20.*"position":"p1`, erase+"ada --tenant demo --yes --json --log "+list)
	want(cli.ExitOther, `bob was not erased`, erase+"bob --yes --log "+dir)
	want(cli.ExitOK, `1 message`, erase+"bob --yes --log "+list)
	want(cli.ExitOK, ``, "conversation add room bob")
	want(cli.ExitOK, ``, "conversation send room new --user bob")
	want(cli.ExitUsage, `nobody was erased`, erase+"--replay "+list)
	want(cli.ExitOK, `replayed 2 users: erased 0 messages in 0 conversations\nkept data that may be newer, of 1 user: bob\n`, erase+"--yes --replay "+list)
	want(cli.ExitOK, `bob +new\n`, "conversation history room --user cy")

	want(cli.ExitUsage, `either a user or --replay`, erase+"--yes")
	want(cli.ExitUsage, `either a user or --replay`, erase+"cy --yes --replay "+list)
	want(cli.ExitUsage, `nobody was erased: .*: line 2`, erase+"--yes --replay", writeFile(t, "list", "cy,2001-12-27T09:29:34Z\ncy,now\n"))
	want(cli.ExitUsage, `replayed 1 of 2 users: line 1, user "cy".*in the future(?s).*do not wait`, erase+"--yes --trust-times --replay", writeFile(t, "list", "cy,2999-01-01T00:00Z\nbob,2001-12-27T09:29:34Z\n"))
	want(cli.ExitUsage, `line 1, user "cy".*line 2, user "bob"`, erase+"--yes --trust-times --replay",
		writeFile(t, "list", "cy,2999-01-01T00:00Z\nbob,2999-01-01T00:00Z\n"))
	var future string
	for i := range 25 {
		future += fmt.Sprintf("user%d,2999-01-01T00:00Z\n", i)
	}
	want(cli.ExitUsage, `line 10, [^;]*;[^;]*; and 15 more lines with a wrong time`, erase+"--yes --trust-times --replay", writeFile(t, "list", future))
	late := time.Now().Format(time.RFC3339Nano) // as from a clock that was ahead at Bob's erasure
	want(cli.ExitUsage, `line 1, user "bob": it has no position(?s).*2 lines without a position.*--trust-times`, erase+"--yes --replay",
		writeFile(t, "list", "bob,"+late+"\ncy,"+late))
	want(cli.ExitOK, `bob +new\n`, "conversation history room --user cy")
	want(cli.ExitOK, `cy +old\n`, "conversation history room --user cy")

	want(cli.ExitOK, `"records":2,"spared":\[\],"users":2`, erase+"--tenant copy --yes --json --replay "+list)
	want(cli.ExitOK, `bulk +EraseTenantUserBefore +OK +copy`, "audit list --tenant copy --outcome ok")
	want(cli.ExitOK, `^TIME.*\n.*EraseUserBefore +InvalidArgument.*\n$`, "audit list --outcome INVALID_ARGUMENT")
	want(cli.ExitOK, `no record matches`, "audit list --until -1h")
	want(cli.ExitUsage, `is not one of`, "audit list --outcome fine")

	logged, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	// The cluster's time may lag, and a trusted time must not be later.
	late = regexp.MustCompile(`"erased_at":"(.*?)"`).FindStringSubmatch(shell.want(cli.ExitOK, "", erase+"nobody --yes --json"))[1]
	mixed := writeFile(t, "list", regexp.MustCompile(`bob,[^,]*`).ReplaceAllString(string(logged), "bob,"+late)+"cy,"+late)
	want(cli.ExitOK, `"records":1,"spared":\["bob"\]`, erase+"--yes --json --trust-times --replay", mixed)
	want(cli.ExitOK, `"records":1,"spared":\[\]`, erase+"--yes --json --trust-all-times --replay", mixed)
}
