package main

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestMembersAndMessages(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	credential := cluster.Tenant("t")
	// want runs a command with "ada" on standard input. output is a regular expression for both outputs.
	want := func(code int, output, command string) string {
		t.Helper()
		got, out, errs := vipkv(t, "ada", append(strings.Fields(command), "-e", cluster.Endpoints()[0], "--credential", credential)...)
		if got != code || !regexp.MustCompile(output).MatchString(out+errs) {
			t.Errorf("%s: exit %d: %s%s", command, got, out, errs)
		}
		return out
	}
	want(cli.ExitNotFound, `does not exist`, "conversation remove room ada --message bye")
	want(cli.ExitNotFound, `does not exist`, "conversation members room")
	want(cli.ExitOK, `added 2 users to the new conversation room`, "conversation add room ada bob ada")
	want(cli.ExitOK, `ok, message 2`, "conversation send room helo --user ada --client-id m1")
	want(cli.ExitOK, `sent before: message 2`, "conversation send room helo --user ada --client-id m1")
	want(cli.ExitConflict, `its own --client-id`, "conversation send room other --user ada --client-id m1")
	want(cli.ExitOK, `"seq":3`, "conversation send room -u bob --json")
	want(cli.ExitOK, `added 1 user to room`, "conversation add room cy --read-only --data guest")
	want(cli.ExitConflict, `not changed: cy is a member already`, "conversation add room cy dee --if-absent")
	want(cli.ExitConflict, `not changed: cy has the version \d+`, "conversation remove room cy --if-version eve=0 --if-version cy=1")
	want(cli.ExitConflict, `a=b.? is not a member`, "conversation add room cy --if-version a=b=1")
	want(cli.ExitUsage, `USER=VERSION`, "conversation add room cy --if-version 7")
	var listed struct {
		Members []struct {
			Version string `json:"version_text"`
		}
	}
	if err := json.Unmarshal([]byte(want(cli.ExitOK, `"cy"`, "conversation members room --json")), &listed); err != nil {
		t.Fatal(err)
	}
	want(cli.ExitOK, `added 1 user`, "conversation add room cy --read-only --data guest --if-version cy="+listed.Members[2].Version)
	want(cli.ExitUsage, `--user is missing`, "conversation send room hi")
	want(cli.ExitUsage, `1 to 128 bytes`, "conversation send room hi --user=")
	want(cli.ExitDenied, `(?s)not a member.*conversation add`, "conversation send room hi --user eve")
	want(cli.ExitDenied, `without --read-only`, "conversation send room hi --user cy")
	want(cli.ExitOK, `\nada +1 +2 +1 +write\nbob +1 +3 +0 +write\ncy +4 +0 +0 +read +guest\n`, "conversation members room")

	want(cli.ExitOK, `\nroom +1 +3 +20.* bob +ada\n\n1 conversation, 1 unread\n$`, "conversation inbox --user ada")
	want(cli.ExitOK, `^0 conversations, 0 unread\n$`, "conversation inbox --user eve")
	var synced struct {
		Token string
		At    string `json:"at_text"`
	}
	if err := json.Unmarshal([]byte(want(cli.ExitOK, `"total_unread":0`, "conversation inbox --user bob --sync --json")), &synced); err != nil {
		t.Fatal(err)
	}
	want(cli.ExitOK, `"conversations":\[\]`, "conversation inbox --user bob --json --wait 10ms --since="+synced.Token)
	want(cli.ExitUsage, `needs --since`, "conversation inbox --user bob --wait 1s")
	want(cli.ExitUsage, `not a token`, "conversation inbox --user bob --since=")
	want(cli.ExitUsage, `cannot be combined`, "conversation inbox --user bob --sync --limit 1")

	want(cli.ExitDenied, `stream replace`, "conversation edit room 2 hello --user bob")
	want(cli.ExitNotFound, `sees no message 9`, "conversation edit room 9 hello --user ada")
	want(cli.ExitConflict, `history --json`, "conversation edit room 2 hello --user ada --if-version 1")
	want(cli.ExitOK, `message 2 is edited`, "conversation edit room 2 hello --user ada")
	want(cli.ExitOK, `TEXT\n2 .* ada +hello \(edited\)\n$`, "conversation history room --user bob --changed-after "+synced.At)
	want(cli.ExitOK, `message 3 is recalled`, "conversation recall room 3 --user bob")
	want(cli.ExitNotFound, `before the user has joined`, "conversation recall room 3 --user cy")
	want(cli.ExitOK, `TEXT\n2 .*\n3 .* bob +\(redacted\)\n.*--before 2\n$`, "conversation history room --user bob --limit 2")
	want(cli.ExitOK, `TEXT\n1 .* - +conversation created\n.*--after 1\n$`, "conversation history room --user bob --limit 1 --after 0")
	want(cli.ExitOK, `read up to 2, 1 unread`, "conversation read room 1 --user ada")
	want(cli.ExitOK, `"read_seq":3,"unread":0`, "conversation read room --user ada --json")
	want(cli.ExitOK, `SENDER.*\n.*\n2 +ada +m1 +hello\n`, "stream read room")
	want(cli.ExitOK, `MEMBERS\n.* 3\n`, "stream head room")
	want(cli.ExitConflict, `remove its members first`, "stream delete room")

	want(cli.ExitOK, `removed 0 users from room\nwarning: bobb was not a member\n$`, "conversation remove room bobb")
	want(cli.ExitOK, `"not_members":\["eve"\]`, "conversation remove room eve --json")
	want(cli.ExitOK, `removed 1 user from room\n$`, "conversation remove room bob")
	want(cli.ExitOK, `\nroom .*\(left\)\n`, "conversation inbox --user bob --since="+synced.Token)
	want(cli.ExitUsage, `was not erased`, "conversation erase-user bob")
	want(cli.ExitOK, `"records":1,"user":"bob"`, "conversation erase-user bob --yes --json")
	want(cli.ExitOK, `no memberships`, "conversation erase-user bob --yes")

	tenant, key := credential, filepath.Join(t.TempDir(), "key")
	credential = cluster.AdminCredential()
	want(cli.ExitOK, `is set`, "tenant role set t user --allow member:")
	want(cli.ExitOK, `created`, "tenant token-key create t "+key)
	want(cli.ExitUsage, `1 to 128 bytes`, "token sign "+key+" --role user --user=")
	credential = strings.TrimSpace(want(cli.ExitOK, ``, "token sign "+key+" --role user --user ada"))
	want(cli.ExitOK, `ok, message 4`, "conversation send room bye")
	want(cli.ExitDenied, `the token is for "ada"`, "conversation inbox --user cy")
	want(cli.ExitOK, `ada +bye\n`, "conversation inbox")
	want(cli.ExitUsage, `did you mean vipkv conversation`, "inbox")
	credential = tenant
	want(cli.ExitOK, `erased: 2 messages in 1 conversation\n`, "conversation erase-user ada")

	want(cli.ExitOK, `ok`, "conversation add lunch dee eve")
	want(cli.ExitOK, `message 2`, "conversation send lunch oops --user eve")
	want(cli.ExitOK, `ok`, "conversation recall lunch 2 --user eve")
	want(cli.ExitOK, `BADGE.*\nlunch +2 +1 +2 .* created\n\n1 conversation, 2 unread, badge 1\n$`, "conversation inbox --user dee")
	want(cli.ExitOK, `"badge":{"count":1,"mentions":0,"preview":{.*"total_badge":1,"total_mentions":0,"total_replies":0,"total_unread":2`,
		"conversation inbox --user dee --json")
}

// lineCounter cancels a context when it has got a number of lines.
type lineCounter struct {
	bytes.Buffer
	lines  int
	cancel context.CancelFunc
}

func (w *lineCounter) Write(p []byte) (int, error) {
	if w.lines -= bytes.Count(p, []byte("\n")); w.lines <= 0 {
		w.cancel()
	}
	return w.Buffer.Write(p)
}

func TestWatchPrintsSendersMembersAndCursors(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	for _, command := range []string{"add room ada --message created", "send room hi --user ada"} {
		if code, _, errs := vipkv(t, "", append(strings.Fields("conversation "+command), base...)...); code != cli.ExitOK {
			t.Fatal(errs)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &lineCounter{lines: 4, cancel: cancel}
	a := &cli.App{Out: out, Err: t.Output(), Env: func(string) string { return "" }}
	code := run(ctx, a, append(strings.Fields("watch --streams --members --read-cursors --initial-state"), base...))
	const want = "append room 1 created\nappend room 2 <ada> hi\nmember room ada sees from 1\ncursor room ada has read up to 2\n"
	if code != cli.ExitOK || out.String() != want {
		t.Errorf("exit %d: %s", code, out)
	}
}
