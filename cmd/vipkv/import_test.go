package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/kv/operate/importer"
)

// sample makes n messages of 2 tenants and 7 conversations, interleaved.
func sample(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `{"tenant":"t%d","conversation":"c%d","from":"u%d",`, i%2, i%7, i%5)
		fmt.Fprintf(&b, `"client_id":"m%d","ts":%d,"text":"text <%d>"}`+"\n", i, 1700000000+i, i)
	}
	return b.String()
}

func TestImportCommand(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	file := writeFile(t, "m.jsonl", sample(50))
	keys := filepath.Join(t.TempDir(), "k.json")
	code, out, errs := vipkv(t, "", "-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential(),
		"import", "--file", file, "--credentials", keys, "--json")
	var s importer.Counts
	if err := json.Unmarshal([]byte(out), &s); err != nil || code != 0 || s != (importer.Counts{Tenants: 2, Conversations: 14, Messages: 50, Appended: 50}) {
		t.Errorf("exit %d: %s %s %v", code, out, errs, err)
	}
	if info, err := os.Stat(keys); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("credentials: %v %v", info, err)
	}
}

// Each step reads standard input, and shows what the user sees.
func TestImportDayByDay(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	keys := filepath.Join(t.TempDir(), "k.json")
	admin := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential()}
	step := func(file, flags string, code int, want string) {
		t.Helper()
		expect(t, code, want, file, slices.Concat(admin, []string{"import", "--file", "-", "--credentials", keys}, strings.Fields(flags))...)
	}
	line := func(tenant, id, text string) string {
		return fmt.Sprintf(`{"tenant":%q,"conversation":"c","from":"ada","client_id":%q,"ts":1700000000,"text":"%s"}`+"\n", tenant, id, text)
	}
	day1, day2 := strings.Replace(line("acme", "1", "hi"), "1700000000", "1699913600", 1), line("acme", "2", "next day")
	expect(t, cli.ExitOK, "not compared with the cluster: 1", day1, "import", "--file", "-", "--dry-run")
	step(day1+line("acme.", "1", "hi"), "--dry-run", cli.ExitOK, "tenants to create: acme acme.\n")
	if _, err := os.Stat(keys); err == nil || len(cluster.Calls("CreateTenant"))+len(cluster.Calls("Import")) > 0 {
		t.Fatal("the dry run has written")
	}
	step(day1, "", cli.ExitOK, "appended: 1, imported before: 0\ncreated tenants: acme\n")
	step(line("acme", "1", "other"), "", cli.ExitConflict, `standard input: line 1: conversation "c" of tenant "acme", position 1: the stream has client id "1" with another body`)
	step(line("acme", "1", "other"), "--continue", cli.ExitConflict, "another body")
	step(day2, "--dry-run", cli.ExitConflict, "add --continue")
	step(day1+day2, "--dry-run", cli.ExitOK, "to append: 1, imported before: 1")

	creds, err := cli.LoadCredentials(keys)
	if err != nil {
		t.Fatal(err)
	}
	acme := []string{"-e", cluster.Endpoints()[0], "--credential", creds.ByTenant["acme"], "stream"}
	expect(t, cli.ExitOK, "", "", append(acme, "truncate", "c", "--before", "2")...)
	step(day2, "", cli.ExitConflict, "the record was truncated")
	step(day1, "--assume-imported", cli.ExitOK, "taken as imported without a comparison: 1")
	step(day1, "--continue", cli.ExitConflict, "the record was truncated")
	step(day2, "--continue", cli.ExitOK, "appended: 1, imported before: 0")
	step(day2, "--continue", cli.ExitOK, "appended: 0, imported before: 1")
	step(line("acme", "3", `\ud83d`), "--continue", cli.ExitOK, "warning: standard input: line 1: half of a character")
	step("tenant,conversation,from,client_id,ts,text,topic\nacme,c,bob,4,2023-11-14 23:13:20,hi,t\n",
		"--continue --extra keep --time-zone Europe/Paris", cli.ExitOK, "appended: 1")
	expect(t, cli.ExitOK, `"body":"{\"from\":\"bob\",\"ts\":1700000000,\"text\":\"hi\",\"topic\":\"t\"}"`, "", append(acme, "read", "c", "--last", "1", "--json")...)
	step("", "", cli.ExitOK, "standard input has no messages")
	step(line("Acme", "1", "hi"), "", cli.ExitUsage, `line 1: tenant "Acme"`)
	step(line("new", "1", "hi")+"{\n", "", cli.ExitOther, "(created tenants: new)")
}

// The commands at the end of an import work as they are printed.
func TestImportPrintsCommandsThatOpenItsResult(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	keys := filepath.Join(t.TempDir(), "k.json")
	const file = "tenant,conversation,from,client_id,ts,text\nbeta,b,bob,1,1400000000,no\nacme,-c,ada,1,1400000000,hi\nacme,-c,ada,2,1400000001,ho\n"
	args := []string{"import", "-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential(), "--file", "-", "--times", "original"}
	if out := expect(t, cli.ExitOK, "vipkv tenant credential create acme", file, args...); strings.Contains(out, "vipkv1_") {
		t.Errorf("the output has a secret:\n%s", out)
	}
	for flag, wants := range map[string][]string{"--members=false": {"-c", "ho"}, "--members": {"2014-05-13T16:53:21.000Z  ada     ho\n", "2014-05-13"}} {
		out := expect(t, cli.ExitOK, "vipkv console", file, append(args, flag, "--credentials", keys)...)
		for i, want := range wants {
			expect(t, cli.ExitOK, want, "", strings.Fields(strings.Split(out, "\n  vipkv ")[i+1])...)
		}
	}
	expect(t, cli.ExitDenied, `no credential of tenant "acne"`, "", "stream", "list", "--credential", "@"+keys+":acne")
	expect(t, cli.ExitDenied, "@FILE:TENANT", "", "stream", "list", "--credential", "@"+keys)
}
