package main

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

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
	want(exitOK, ``, "add room ada bob --message hi")
	want(exitOK, `"annotation":null,"records":\[\{"annotations":\[\]`, "history room -u ada --annotations --json")
	want(exitOK, `on message 1 is set`, "annotate room 1 yes --user bob")
	want(exitOK, `on the conversation is set`, "annotate room 0 Lunch --if-version 0")
	want(exitOK, `"deleted":false,"seq":1,`, "annotate room 1 - --user ada --json")
	want(exitConflict, `the annotation has the version \d+`, "annotate room 0 Tea --if-version 0")
	want(exitConflict, `the annotation does not exist`, "annotate room 1 x --if-version 7")
	want(exitDenied, `not a member`, "annotate room 1 x --user eve")
	want(exitNotFound, `room`, "annotate room 2 x --user ada")
	want(exitUsage, `256`, "annotate room 1 --user ada "+strings.Repeat("x", 257))
	want(exitUsage, `leave out --user`, "annotate room 0 x --user ada")
	want(exitUsage, `1 to 128 bytes`, "annotate room 1 x --user=")
	want(exitUsage, `either a VALUE or --delete`, "annotate room 1")
	want(exitUsage, `either a VALUE or --delete`, "annotate room 1 x --delete")
	want(exitUsage, `SEQ must be`, "annotate room one x")

	want(exitOK, `TEXT\n1 .* hi\n$`, "history room -u ada")
	want(exitOK, `TEXT\n0 +\(annotation\) +- +Lunch\n1 .* hi\n1 .* ada +"\\x1b\\xff"\n1 .* bob +yes\n$`, "history room -u ada --annotations")
	want(exitOK, `"user":"ada","value":"G/8=","value_encoding":"base64"`, "history room -u ada --annotations --json")
	want(exitOK, `\nroom +Lunch +1 `, "inbox -u ada --annotations")
	want(exitOK, `"annotation":\{"value":"Lunch","version":`, "inbox -u ada --annotations --json")
	want(exitOK, `is deleted`, "annotate room 1 --delete --user ada")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out := &lineCounter{lines: 3, cancel: cancel}
	a := &app{out: out, err: t.Output(), env: func(string) string { return "" }}
	code := run(ctx, a, append(strings.Fields("watch --streams --annotations --initial-state"), base...))
	if code != exitOK || out.String() != "append room 1 hi\nannotation room 1 <bob> yes\nannotation room 0 Lunch\n" {
		t.Errorf("exit %d: %s", code, out)
	}

	want(exitOK, ``, "remove room bob")
	want(exitDenied, `--imported deletes`, "annotate room 1 --delete --user bob")
	want(exitOK, `is deleted`, "annotate room 1 --delete --user bob --imported")
	want(exitOK, `"records":\[\{"annotations":\[\]`, "history room -u ada --annotations --json")
}
