package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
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
		{"stream append s hi --client-id a --remember 7d", cli.ExitOK, `ok, 1 to 1`},
		{"stream append s hi --client-id a --remember 7d --json", cli.ExitOK, `"duplicate":true`},
		{"stream append s hi --remember 7d", cli.ExitUsage, `needs --client-id`},
		{"stream append s hi --client-id a --remember 8d", cli.ExitUsage, `7 days`},
		{"stream read s --times", cli.ExitOK, `APPENDED.*\n1 +20\d\d-.* a +hi\n`},
		{"stream read s --since 1h --json", cli.ExitOK, `"appended_ms":\d{13},"body":"hi"`},
		{"stream read s --until 1h --json", cli.ExitOK, `"records":\[\]`},
		{"stream read s --since 2200-01-01T00:00Z --json", cli.ExitOK, `"records":\[\]`},
		{"stream read s --since 1h --until 2h", cli.ExitUsage, `before since`},
		{"stream read s --since 2026-01-01", cli.ExitUsage, `time zone`},
		{"stream last s none", cli.ExitOK, `\ns +1 +20.* hi\nnone .*no records`},
		{"stream last none --json", cli.ExitOK, `"record":null,"stream":"none"`},
		{"conversation add s ada", cli.ExitOK, `ok`},
		{"stream redact s 1 --expect-epoch 00", cli.ExitUsage, `32 hexadecimal`},
		{"stream append s x" + otherEpoch, cli.ExitConflict, conflict},
		{"stream read s" + otherEpoch, cli.ExitConflict, conflict},
		{"stream replace s 1 x" + otherEpoch, cli.ExitConflict, conflict},
		{"stream redact s 1" + otherEpoch, cli.ExitConflict, conflict},
		{"stream truncate s --before 2" + otherEpoch, cli.ExitConflict, conflict},
		{"stream delete s" + otherEpoch, cli.ExitConflict, conflict},
		{"conversation history s -u ada" + otherEpoch, cli.ExitConflict, conflict},
		{"conversation read s 1 -u ada" + otherEpoch, cli.ExitConflict, conflict},
		{"conversation edit s 1 x -u ada" + otherEpoch, cli.ExitConflict, conflict},
		{"conversation recall s 1 -u ada" + otherEpoch, cli.ExitConflict, conflict},
		{"conversation annotate s 1 x" + otherEpoch, cli.ExitConflict, conflict},
		{"kv add n 2 --ttl 1m --renew", cli.ExitOK, `^2\n$`},
		{"kv add n 2 --renew", cli.ExitUsage, `--ttl`},
		{"kv add n 2 --max --ttl 1m", cli.ExitUsage, `--max`},
		{"tenant retain t", cli.ExitUsage, `--keep is missing`},
		{"tenant retain t --keep 1s", cli.ExitUsage, `a minute`},
		{"tenant retain t --keep 30d", cli.ExitOK, `ok`},
		{"tenant show t", cli.ExitOK, `records for 30d`},
		{"tenant show t --json", cli.ExitOK, `"keep_ms":2592000000`},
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
