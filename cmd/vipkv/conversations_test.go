package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestConversationCommands(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	tenant := cluster.Tenant("t")
	const otherEpoch, conflict = " --expect-epoch 00000000000000000000000000000000", `(?s)not the stream's epoch.*stream head`
	for _, c := range []struct {
		command string
		code    int
		output  string // a regular expression for both outputs
	}{
		{"stream append s hi --client-id a --remember 7d", exitOK, `ok, 1 to 1`},
		{"stream append s hi --client-id a --remember 7d --json", exitOK, `"duplicate":true`},
		{"stream append s hi --remember 7d", exitUsage, `needs --client-id`},
		{"stream append s hi --client-id a --remember 8d", exitUsage, `7 days`},
		{"stream read s --times", exitOK, `APPENDED.*\n1 +20\d\d-.* a +hi\n`},
		{"stream read s --since 1h --json", exitOK, `"appended_ms":\d{13},"body":"hi"`},
		{"stream read s --until 1h --json", exitOK, `"records":\[\]`},
		{"stream read s --since 2200-01-01T00:00Z --json", exitOK, `"records":\[\]`},
		{"stream read s --since 1h --until 2h", exitUsage, `before since`},
		{"stream read s --since 2026-01-01", exitUsage, `time zone`},
		{"stream last s none", exitOK, `\ns +1 +20.* hi\nnone .*no records`},
		{"stream last none --json", exitOK, `"record":null,"stream":"none"`},
		{"conversation add s ada", exitOK, `ok`},
		{"stream redact s 1 --expect-epoch 00", exitUsage, `32 hexadecimal`},
		{"stream append s x" + otherEpoch, exitConflict, conflict},
		{"stream read s" + otherEpoch, exitConflict, conflict},
		{"stream replace s 1 x" + otherEpoch, exitConflict, conflict},
		{"stream redact s 1" + otherEpoch, exitConflict, conflict},
		{"stream truncate s --before 2" + otherEpoch, exitConflict, conflict},
		{"stream delete s" + otherEpoch, exitConflict, conflict},
		{"conversation history s -u ada" + otherEpoch, exitConflict, conflict},
		{"conversation read s 1 -u ada" + otherEpoch, exitConflict, conflict},
		{"conversation edit s 1 x -u ada" + otherEpoch, exitConflict, conflict},
		{"conversation recall s 1 -u ada" + otherEpoch, exitConflict, conflict},
		{"conversation annotate s 1 x" + otherEpoch, exitConflict, conflict},
		{"kv add n 2 --ttl 1m --renew", exitOK, `^2\n$`},
		{"kv add n 2 --renew", exitUsage, `--ttl`},
		{"kv add n 2 --max --ttl 1m", exitUsage, `--max`},
		{"tenant retain t", exitUsage, `--keep is missing`},
		{"tenant retain t --keep 1s", exitUsage, `a minute`},
		{"tenant retain t --keep 30d", exitOK, `ok`},
		{"tenant show t", exitOK, `records for 30d`},
		{"tenant show t --json", exitOK, `"keep_ms":2592000000`},
	} {
		credential := tenant
		if strings.HasPrefix(c.command, "tenant") {
			credential = cluster.AdminCredential()
		}
		code, out, errs := vipkv(t, "", append(strings.Fields(c.command), "-e", cluster.Endpoints()[0], "--credential", credential)...)
		if code != c.code || !regexp.MustCompile(c.output).MatchString(out+errs) {
			t.Errorf("%s: exit %d: %s%s", c.command, code, out, errs)
		}
	}
}
