package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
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
		{tenant, "kv put k hello --trace", exitOK, "", "\n  replicate "},
		{tenant, "kv get k --trace", exitOK, "hello", "KV/Get: OK in "},
		{tenant, "kv get k --trace --json", exitOK, "hello", `{"name":"evaluate","us":`},
		{admin, "slow --tenant acme --at-least 1h", exitOK, "", "no call of 200 ms or longer"},
		{admin, "slow --at-least 1h --json", exitOK, `{"calls":[],"silent":[],"threshold_us":200000}`, ""},
		{admin, "slow --tenant nobody", exitNotFound, "", "nobody"},
		{admin, "slow --node 9", exitNotFound, "", "node 9 is not a member"},
		{admin, "slow --limit 0", exitUsage, "", "--limit"},
		{tenant, "conversation send room hello --user eve", exitDenied, "", "\ndetails: vipkv call show "},
		{tenant, "call list --failed", exitOK, "NotMember", ""},
		{admin, "call list --tenant acme --until 1h", exitOK, "", "no logged call"},
		{admin, "call show 0123456789abcdef", exitNotFound, "", "no node has logged"},
		{admin, "call show 12", exitUsage, "", "16 hexadecimal digits"},
		{tenant, "slow", exitDenied, "", "admin credential"},
		{[]string{"-e", older.Endpoints()[0], "--credential", older.AdminCredential()}, "slow", exitOther, "", "older build"},
		{nil, "start --data d --keyfile k --otlp-endpoint collector:4318", exitUsage, "", "otlp-endpoint must be the URL"},
	} {
		code, out, errs := vipkv(t, "", slices.Concat(c.as, strings.Fields(c.command))...)
		if code != c.code || !strings.Contains(out, c.out) || !strings.Contains(errs, c.errText) {
			t.Errorf("%s: exit %d\n%s%s", c.command, code, out, errs)
		}
	}
}

func TestSlowNamesTheLongestPhasesAndSilentNodes(t *testing.T) {
	var out, errs bytes.Buffer
	err := (&app{out: &out, err: &errs}).printSlow(&vipkvpb.ListSlowCallsResponse{
		Silent: []*vipkvpb.SilentNode{{NodeId: 3, Reason: "it is down"}},
		Calls: []*vipkvpb.TimedCall{{TotalUs: 300_000}, {TotalUs: 500_000, Phases: []*vipkvpb.CallPhase{
			{Name: "admit", Us: 9}, {Name: "latch", Us: 100_000}, {Name: "replicate", Us: 399_000}}}}})
	if text := out.String(); err != nil || !strings.Contains(text, "not timed") || strings.Contains(text, "admit") ||
		!strings.Contains(text, "replicate 399 ms, latch 100 ms") || !strings.Contains(errs.String(), "node 3 are missing: it is down") {
		t.Errorf("%v\n%s%s", err, text, &errs)
	}
}
