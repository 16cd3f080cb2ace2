package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

func TestTraceAndSlow(t *testing.T) {
	n, file := newLoneNode(t), filepath.Join(t.TempDir(), "admin")
	n.start("--init", "--admin-credential-out", file)
	n.await(func() bool { _, err := os.Stat(file); return err == nil })
	admin := []string{"-e", n.client, "--timeout", "1m", "--credential", "@" + file}
	_, created, _ := vipkv(t, "", append(admin, "tenant", "create", "acme")...)
	tenant := []string{"-e", n.client, "--timeout", "1m", "--credential", regexp.MustCompile(`vipkv1_\S+`).FindString(created)}
	older := clienttest.Start(t, 1) // it has no service Monitor
	for _, c := range []struct {
		as           []string
		command      string
		code         int
		out, errText string
	}{
		{tenant, "kv put k hello --trace", cli.ExitOK, "", "\n  replicate "},
		{tenant, "kv get k --trace", cli.ExitOK, "hello", "KV/Get: OK in "},
		{tenant, "kv get k --trace --json", cli.ExitOK, "hello", `{"name":"evaluate","us":`},
		{admin, "slow --tenant acme --at-least 1h", cli.ExitOK, "", "no call of 200 ms or longer"},
		{admin, "slow --at-least 1h --json", cli.ExitOK, `{"calls":[],"silent":[],"threshold_us":200000}`, ""},
		{admin, "slow --tenant nobody", cli.ExitNotFound, "", "nobody"},
		{admin, "slow --node 9", cli.ExitNotFound, "", "node 9 is not a member"},
		{admin, "slow --limit 0", cli.ExitUsage, "", "--limit"},
		{tenant, "conversation send room hello --user eve", cli.ExitDenied, "", "\ndetails: vipkv call show "},
		{tenant, "call list --failed", cli.ExitOK, "NotMember", ""},
		{admin, "call list --tenant acme --until 1h", cli.ExitOK, "", "no logged call"},
		{admin, "call show 0123456789abcdef", cli.ExitNotFound, "", "no node has logged"},
		{admin, "call show 12", cli.ExitUsage, "", "16 hexadecimal digits"},
		{tenant, "slow", cli.ExitDenied, "", "admin credential"},
		{[]string{"-e", older.Endpoints()[0], "--credential", older.AdminCredential()}, "slow", cli.ExitOther, "", "older build"},
		{nil, "start --data d --keyfile k --otlp-endpoint collector:4318", cli.ExitUsage, "", "otlp-endpoint must be the URL"},
	} {
		code, out, errs := vipkv(t, "", slices.Concat(c.as, strings.Fields(c.command))...)
		if code != c.code || !strings.Contains(out, c.out) || !strings.Contains(errs, c.errText) {
			t.Errorf("%s: exit %d\n%s%s", c.command, code, out, errs)
		}
	}
}
