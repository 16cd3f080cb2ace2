package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// conversationSession returns a function that runs a command on a new cluster. output is a regular expression for both outputs.
// The lines after the command's first one are its standard input.
func conversationSession(t *testing.T) func(code int, output, command string) string {
	cluster := clienttest.Start(t, 1)
	credential := cluster.Tenant("t")
	return func(code int, output, command string) string {
		t.Helper()
		line, in, _ := strings.Cut(command, "\n")
		got, out, errs := vipkv(t, in, append([]string{"-e", cluster.Endpoints()[0], "--credential", credential}, strings.Fields(line)...)...)
		if got != code || !regexp.MustCompile(output).MatchString(out+errs) {
			t.Errorf("%s: exit %d: %s%s", command, got, out, errs)
		}
		return out
	}
}

func TestThreadsAndFilters(t *testing.T) {
	want := conversationSession(t)
	want(cli.ExitOK, ``, "conversation add room ada bob")
	want(cli.ExitOK, `message 2`, "conversation send room lunch? -u ada --label poll --label (quiet) --label a,\x1b[2J")
	want(cli.ExitOK, `message 3`, "conversation send room noodles -u bob --thread 2 --expect-last-seq 2")
	want(cli.ExitOK, `message 4`, "conversation send room rice -u bob --thread 2 --quiet=false --keep-cursor")
	want(cli.ExitOK, `\nbob +1 +0 +4 `, "conversation members room")
	want(cli.ExitConflict, `stream head`, "conversation send room late -u bob --expect-last-seq 2")
	want(cli.ExitConflict, `stream head`, "conversation send room early -u bob --thread 9")
	want(cli.ExitConflict, `epoch`, "conversation send room x -u bob --thread 2 --expect-epoch "+strings.Repeat("1", 32))
	for _, flags := range []string{"--thread 0", "--label=", "--label thread:x", "--thread 2 --label thread:1", "--follower ada", "--mention=",
		"--label a --label b --label c --label d --thread 2", "--expect-epoch " + strings.Repeat("1", 32)} {
		want(cli.ExitUsage, `.`, "conversation send room x -u bob "+flags)
	}

	const history = "conversation history room -u ada "
	want(cli.ExitOK, `LABELS +REPLIES +TEXT\n1 .*\n2 .* poll "\(quiet\)" "a,\\x1b\[2J" +2 +lunch\?\n4 .* thread:2 +- +rice\n$`, history+"--hide-replies --replies")
	want(cli.ExitOK, `TEXT\n3 .* thread:2 \(quiet\) +noodles\n4 .*rice\n$`, history+"--thread 2")
	want(cli.ExitOK, `TEXT\n2 [^\n]*\n$`, history+"--label poll")
	want(cli.ExitOK, `TEXT\n3 .*\n.*--after 3`, history+"--sender bob --since 1h --limit 1")
	want(cli.ExitOK, `"records":\[\]`, history+"--until 1h --json")
	want(cli.ExitOK, `"labels":\["thread:2"\],"quiet":true.*"last_reply_seq":4,"replies":2,"root":2`, history+"--replies --json")
	want(cli.ExitOK, `"threads":\[\]`, history+"--replies --json --limit 2")
	want(cli.ExitUsage, `must not be empty`, history+"--sender=")
	want(cli.ExitUsage, `cannot be combined`, history+"--thread 2 --label poll")
	want(cli.ExitOK, `LABELS +BODY\n3 .* thread:2 \(quiet\) +noodles\n`, "stream read room --after 2")
}

func TestPrivateStateAndMentions(t *testing.T) {
	want := conversationSession(t)
	want(cli.ExitOK, ``, "conversation add room ada bob")
	want(cli.ExitOK, `message 2`, "conversation send room lunch? -u ada --mention bob --mention bob")
	want(cli.ExitOK, `message 3`, "conversation send room noodles -u ada --thread 2 --follower bob")
	const set, show = "conversation set-state room -u bob ", "conversation state room -u bob"
	want(cli.ExitOK, `ok, version`, set+"--mute --data draft --hide 1 --if-version 0")
	want(cli.ExitConflict, `conversation state shows`, set+"--mute=false --if-version 0")
	want(cli.ExitOK, `^muted +yes\nunread from +-\nhidden +1\nmentions +2\nreplies +3 in thread 2\ndata +draft\n`, show)
	want(cli.ExitOK, `\nroom +3 +1 +muted, 1 mention, 1 reply .* lunch\?\n\n1 conversation, 3 unread, badge 0, 1 mention, 1 reply\n$`, "conversation inbox -u bob")
	want(cli.ExitOK, `"muted":true.*"total_mentions":1,"total_replies":1`, "conversation inbox -u bob --json")
	want(cli.ExitOK, `\nbob .* muted, 1 mention, 1 reply\n`, "conversation members room --states")
	if out := want(cli.ExitOK, ``, "conversation members room --json"); strings.Contains(out, "muted") {
		t.Errorf("the members' states are printed without --states: %s", out)
	}

	want(cli.ExitOK, ``, "conversation read room -u bob")
	want(cli.ExitOK, `mentions +-\nreplies +3 `, show)
	want(cli.ExitOK, `marked as read`, "conversation read room -u bob --thread 2")
	want(cli.ExitOK, ``, set+"--mute=false --unread --data=")
	want(cli.ExitOK, `"data":"",.*"muted":false,"notices":\[\],"unread_from":3`, show+" --json")
	want(cli.ExitOK, ``, set+"--unread-from 2")
	want(cli.ExitOK, `\nroom +0 +1 +marked unread `, "conversation inbox -u bob")
	want(cli.ExitOK, ``, set+"--unread=false")
	want(cli.ExitOK, `unread from +-`, show)
	for _, flags := range []string{"", "--hide 3-2", "--hide 0", "--hide=", "--unread --unread-from 2"} {
		want(cli.ExitUsage, `.`, set+flags)
	}
	want(cli.ExitDenied, `not a member`, "conversation set-state room -u eve --mute")
}

func TestTxnSendsAndChangesMembers(t *testing.T) {
	want := conversationSession(t)
	want(cli.ExitConflict, `needs a step "send"`, "txn -\nadd-member room ada")
	want(cli.ExitOK, `conversation room: added 3 users, removed 0\nconversation room: message 1\n`,
		"txn -\nput group/1 ada\nsend --label \"a b\" --mention=bob room ada --quiet is text\nadd-member room ada bob\nadd-member --read-only room \"c y\"")
	want(cli.ExitOK, `\n1 .* ada +"a b" +"?--quiet is text`, "conversation history room -u bob")
	want(cli.ExitOK, `1 mention`, "conversation inbox -u bob")
	want(cli.ExitOK, `"sent":\[\{"duplicate":false,.*"seq":2,"stream":"room"`, "txn - --json\ncheck ban/bob absent\nsend --thread 1 room bob hi")
	want(cli.ExitConflict, `version_text`, "txn -\nput lost 1\nadd-member --if-absent room bob")
	want(cli.ExitOK, `"members_changed":\[\{"added":0,"removed":1,"stream":"room"`, "txn - --json\nput ban/bob 1\nremove-member room bob")
	want(cli.ExitDenied, `not a member`, "txn -\nput lost 1\nsend room bob hi")
	want(cli.ExitOK, `aborted`, "txn -\nsend room ada hi\nremove-member room ada\nabort")
	want(cli.ExitNotFound, ``, "kv get lost")
	want(cli.ExitOK, `"last_seq":2`, "stream head room --json")
	for _, step := range []string{"send", "send room ada", "send --loud room ada hi", "send --label", "send room --quiet ada hi", `send "room"ada hi`,
		"add-member room", "add-member room cy --history", "remove-member --history room ada", "add-member --first-seq 0 room cy"} {
		want(cli.ExitUsage, `line 1`, "txn -\n"+step)
	}
}
