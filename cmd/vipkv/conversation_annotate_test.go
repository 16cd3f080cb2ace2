package main

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestAnnotations(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	want := func(code int, output, command string) {
		t.Helper()
		got, out, errs := vipkv(t, "\x1b\xff", append(strings.Fields("conversation "+command), base...)...)
		if got != code || !regexp.MustCompile(output).MatchString(out+errs) {
			t.Errorf("%.80s: exit %d: %s%s", command, got, out, errs)
		}
	}
	want(cli.ExitOK, ``, "add room ada bob --message hi")
	want(cli.ExitOK, `"annotation":null,"records":\[\{"annotations":\[\]`, "history room -u ada --annotations --json")
	want(cli.ExitOK, `on message 1 is set`, "annotate room 1 yes --user bob")
	want(cli.ExitOK, `on the conversation is set`, "annotate room 0 Lunch --if-version 0")
	want(cli.ExitOK, `"deleted":false,"seq":1,`, "annotate room 1 - --user ada --json")
	want(cli.ExitConflict, `the annotation has the version \d+`, "annotate room 0 Tea --if-version 0")
	want(cli.ExitConflict, `the annotation does not exist`, "annotate room 1 x --if-version 7")
	want(cli.ExitDenied, `not a member`, "annotate room 1 x --user eve")
	want(cli.ExitNotFound, `room`, "annotate room 2 x --user ada")
	want(cli.ExitUsage, `256`, "annotate room 1 --user ada "+strings.Repeat("x", 257))
	want(cli.ExitUsage, `leave out --user`, "annotate room 0 x --user ada")
	want(cli.ExitUsage, `1 to 128 bytes`, "annotate room 1 x --user=")
	want(cli.ExitUsage, `either a VALUE or --delete`, "annotate room 1")
	want(cli.ExitUsage, `either a VALUE or --delete`, "annotate room 1 x --delete")
	want(cli.ExitUsage, `SEQ must be`, "annotate room one x")

	want(cli.ExitOK, `TEXT\n1 .* hi\n$`, "history room -u ada")
	want(cli.ExitOK, `TEXT\n0 +\(annotation\) +- +Lunch\n1 .* hi\n1 .* ada +"\\x1b\\xff"\n1 .* bob +yes\n$`, "history room -u ada --annotations")
	want(cli.ExitOK, `"user":"ada","value":"G/8=","value_encoding":"base64"`, "history room -u ada --annotations --json")
	want(cli.ExitOK, `\nroom +Lunch +1 `, "inbox -u ada --annotations")
	want(cli.ExitOK, `"annotation":\{"value":"Lunch","version":`, "inbox -u ada --annotations --json")
	want(cli.ExitOK, `is deleted`, "annotate room 1 --delete --user ada")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out := &lineCounter{lines: 3, cancel: cancel}
	a := &cli.App{Out: out, Err: t.Output(), Env: func(string) string { return "" }}
	code := run(ctx, a, append(strings.Fields("watch --streams --annotations --initial-state"), base...))
	if code != cli.ExitOK || out.String() != "append room 1 hi\nannotation room 1 <bob> yes\nannotation room 0 Lunch\n" {
		t.Errorf("exit %d: %s", code, out)
	}

	want(cli.ExitOK, ``, "remove room bob")
	want(cli.ExitDenied, `--imported deletes`, "annotate room 1 --delete --user bob")
	want(cli.ExitOK, `is deleted`, "annotate room 1 --delete --user bob --imported")
	want(cli.ExitOK, `"records":\[\{"annotations":\[\]`, "history room -u ada --annotations --json")
}
