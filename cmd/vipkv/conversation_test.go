package main

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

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
	want(exitNotFound, `does not exist`, "conversation remove room ada --message bye")
	want(exitNotFound, `does not exist`, "conversation members room")
	want(exitOK, `added 2 users to the new conversation room`, "conversation add room ada bob ada")
	want(exitOK, `ok, message 2`, "conversation send room helo --user ada --client-id m1")
	want(exitOK, `sent before: message 2`, "conversation send room helo --user ada --client-id m1")
	want(exitConflict, `its own --client-id`, "conversation send room other --user ada --client-id m1")
	want(exitOK, `"seq":3`, "conversation send room -u bob --json")
	want(exitOK, `added 1 user to room`, "conversation add room cy --read-only --data guest")
	want(exitConflict, `not changed: cy is a member already`, "conversation add room cy dee --if-absent")
	want(exitConflict, `not changed: cy has the version \d+`, "conversation remove room cy --if-version eve=0 --if-version cy=1")
	want(exitConflict, `a=b.? is not a member`, "conversation add room cy --if-version a=b=1")
	want(exitUsage, `USER=VERSION`, "conversation add room cy --if-version 7")
	var listed struct {
		Members []struct {
			Version string `json:"version_text"`
		}
	}
	if err := json.Unmarshal([]byte(want(exitOK, `"cy"`, "conversation members room --json")), &listed); err != nil {
		t.Fatal(err)
	}
	want(exitOK, `added 1 user`, "conversation add room cy --read-only --data guest --if-version cy="+listed.Members[2].Version)
	want(exitUsage, `--user is missing`, "conversation send room hi")
	want(exitUsage, `1 to 128 bytes`, "conversation send room hi --user=")
	want(exitDenied, `(?s)not a member.*conversation add`, "conversation send room hi --user eve")
	want(exitDenied, `without --read-only`, "conversation send room hi --user cy")
	want(exitOK, `\nada +1 +2 +1 +write\nbob +1 +3 +0 +write\ncy +4 +0 +0 +read +guest\n`, "conversation members room")

	want(exitOK, `\nroom +1 +3 +20.* bob +ada\n\n1 conversation, 1 unread\n$`, "conversation inbox --user ada")
	want(exitOK, `^0 conversations, 0 unread\n$`, "conversation inbox --user eve")
	var synced struct {
		Token string
		At    string `json:"at_text"`
	}
	if err := json.Unmarshal([]byte(want(exitOK, `"total_unread":0`, "conversation inbox --user bob --sync --json")), &synced); err != nil {
		t.Fatal(err)
	}
	want(exitOK, `"conversations":\[\]`, "conversation inbox --user bob --json --wait 10ms --since="+synced.Token)
	want(exitUsage, `needs --since`, "conversation inbox --user bob --wait 1s")
	want(exitUsage, `not a token`, "conversation inbox --user bob --since=")
	want(exitUsage, `cannot be combined`, "conversation inbox --user bob --sync --limit 1")

	want(exitDenied, `stream replace`, "conversation edit room 2 hello --user bob")
	want(exitNotFound, `sees no message 9`, "conversation edit room 9 hello --user ada")
	want(exitConflict, `history --json`, "conversation edit room 2 hello --user ada --if-version 1")
	want(exitOK, `message 2 is edited`, "conversation edit room 2 hello --user ada")
	want(exitOK, `TEXT\n2 .* ada +hello \(edited\)\n$`, "conversation history room --user bob --changed-after "+synced.At)
	want(exitOK, `message 3 is recalled`, "conversation recall room 3 --user bob")
	want(exitNotFound, `before the user has joined`, "conversation recall room 3 --user cy")
	want(exitOK, `TEXT\n2 .*\n3 .* bob +\(redacted\)\n.*--before 2\n$`, "conversation history room --user bob --limit 2")
	want(exitOK, `TEXT\n1 .* - +conversation created\n.*--after 1\n$`, "conversation history room --user bob --limit 1 --after 0")
	want(exitOK, `read up to 2, 1 unread`, "conversation read room 1 --user ada")
	want(exitOK, `"read_seq":3,"unread":0`, "conversation read room --user ada --json")
	want(exitOK, `SENDER.*\n.*\n2 +ada +m1 +hello\n`, "stream read room")
	want(exitOK, `MEMBERS\n.* 3\n`, "stream head room")
	want(exitConflict, `remove its members first`, "stream delete room")

	want(exitOK, `removed 0 users from room\nwarning: bobb was not a member\n$`, "conversation remove room bobb")
	want(exitOK, `"not_members":\["eve"\]`, "conversation remove room eve --json")
	want(exitOK, `removed 1 user from room\n$`, "conversation remove room bob")
	want(exitOK, `\nroom .*\(left\)\n`, "conversation inbox --user bob --since="+synced.Token)
	want(exitUsage, `was not erased`, "conversation erase-user bob")
	want(exitOK, `"records":1,"user":"bob"`, "conversation erase-user bob --yes --json")
	want(exitOK, `no memberships`, "conversation erase-user bob --yes")

	tenant, key := credential, filepath.Join(t.TempDir(), "key")
	credential = cluster.AdminCredential()
	want(exitOK, `is set`, "tenant role set t user --allow member:")
	want(exitOK, `created`, "tenant token-key create t "+key)
	want(exitUsage, `1 to 128 bytes`, "token sign "+key+" --role user --user=")
	credential = strings.TrimSpace(want(exitOK, ``, "token sign "+key+" --role user --user ada"))
	want(exitOK, `ok, message 4`, "conversation send room bye")
	want(exitDenied, `the token is for "ada"`, "conversation inbox --user cy")
	want(exitOK, `ada +bye\n`, "conversation inbox")
	want(exitUsage, `did you mean vipkv conversation`, "inbox")
	credential = tenant
	want(exitOK, `erased: 2 messages in 1 conversation\n`, "conversation erase-user ada")

	want(exitOK, `ok`, "conversation add lunch dee eve")
	want(exitOK, `message 2`, "conversation send lunch oops --user eve")
	want(exitOK, `ok`, "conversation recall lunch 2 --user eve")
	want(exitOK, `BADGE.*\nlunch +2 +1 +2 .* created\n\n1 conversation, 2 unread, badge 1\n$`, "conversation inbox --user dee")
	want(exitOK, `"badge":{"count":1,"preview":{.*"total_badge":1,"total_unread":2`, "conversation inbox --user dee --json")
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
		if code, _, errs := vipkv(t, "", append(strings.Fields("conversation "+command), base...)...); code != exitOK {
			t.Fatal(errs)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &lineCounter{lines: 4, cancel: cancel}
	a := &app{out: out, err: t.Output(), env: func(string) string { return "" }}
	code := run(ctx, a, append(strings.Fields("watch --streams --members --read-cursors --initial-state"), base...))
	const want = "append room 1 created\nappend room 2 <ada> hi\nmember room ada sees from 1\ncursor room ada has read up to 2\n"
	if code != exitOK || out.String() != want {
		t.Errorf("exit %d: %s", code, out)
	}
}
