package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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

// Running the import again cannot help if the cluster lacks a call.
func TestOlderNodeIsNamedInTheHint(t *testing.T) {
	err := importFailed("f", importer.Summary{}, status.Error(codes.Unimplemented, "there is no such unary method"))
	if code, hint := explain(err); code != exitOther || !strings.Contains(hint, "older release") {
		t.Errorf("exit %d: %q", code, hint)
	}
}

// The error for a malformed file does not advise to run the import again.
func TestImportHint(t *testing.T) {
	for code, again := range map[int]bool{exitUsage: false, exitUnavailable: true} {
		_, hint := explain(importFailed("f", importer.Summary{}, failf(code, "", "x")))
		if strings.Contains(hint, "again") != again {
			t.Errorf("exit %d: %q", code, hint)
		}
	}
}

// A credentials file that contained null made the next change panic.
func TestNullCredentialsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials.json")
	if err := os.WriteFile(file, []byte("null"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := loadCredentials(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.set("acme", "secret"); err != nil {
		t.Fatal(err)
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
	expect(t, exitOK, "not compared with the cluster: 1", day1, "import", "--file", "-", "--dry-run")
	step(day1+line("acme.", "1", "hi"), "--dry-run", exitOK, "tenants to create: acme acme.\n")
	if _, err := os.Stat(keys); err == nil || len(cluster.Calls("CreateTenant"))+len(cluster.Calls("Import")) > 0 {
		t.Fatal("the dry run has written")
	}
	step(day1, "", exitOK, "appended: 1, imported before: 0\ncreated tenants: acme\n")
	step(line("acme", "1", "other"), "", exitConflict, `standard input: line 1: conversation "c" of tenant "acme", position 1: the stream has client id "1" with another body`)
	step(line("acme", "1", "other"), "--continue", exitConflict, "another body")
	step(day2, "--dry-run", exitConflict, "add --continue")
	step(day1+day2, "--dry-run", exitOK, "to append: 1, imported before: 1")

	creds, err := loadCredentials(keys)
	if err != nil {
		t.Fatal(err)
	}
	acme := []string{"-e", cluster.Endpoints()[0], "--credential", creds.byTenant["acme"], "stream"}
	expect(t, exitOK, "", "", append(acme, "truncate", "c", "--before", "2")...)
	step(day2, "", exitConflict, "the record was truncated")
	step(day1, "--assume-imported", exitOK, "taken as imported without a comparison: 1")
	step(day1, "--continue", exitConflict, "the record was truncated")
	step(day2, "--continue", exitOK, "appended: 1, imported before: 0")
	step(day2, "--continue", exitOK, "appended: 0, imported before: 1")
	step(line("acme", "3", `\ud83d`), "--continue", exitOK, "warning: standard input: line 1: half of a character")
	step("tenant,conversation,from,client_id,ts,text,topic\nacme,c,bob,4,2023-11-14 23:13:20,hi,t\n",
		"--continue --extra keep --time-zone Europe/Paris", exitOK, "appended: 1")
	expect(t, exitOK, `"body":"{\"from\":\"bob\",\"ts\":1700000000,\"text\":\"hi\",\"topic\":\"t\"}"`, "", append(acme, "read", "c", "--last", "1", "--json")...)
	step("", "", exitOK, "standard input has no messages")
	step(line("Acme", "1", "hi"), "", exitUsage, `line 1: tenant "Acme"`)
	step(line("new", "1", "hi")+"{\n", "", exitOther, "(created tenants: new)")
}

// The commands at the end of an import work as they are printed.
func TestImportPrintsCommandsThatOpenItsResult(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	keys := filepath.Join(t.TempDir(), "k.json")
	const file = "tenant,conversation,from,client_id,ts,text\nbeta,b,bob,1,1400000000,no\nacme,-c,ada,1,1400000000,hi\nacme,-c,ada,2,1400000001,ho\n"
	args := []string{"import", "-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential(), "--file", "-", "--times", "original"}
	if out := expect(t, exitOK, "vipkv tenant credential create acme", file, args...); strings.Contains(out, "vipkv1_") {
		t.Errorf("the output has a secret:\n%s", out)
	}
	for flag, wants := range map[string][]string{"--members=false": {"-c", "ho"}, "--members": {"2014-05-13T16:53:21.000Z  ada     ho\n", "2014-05-13"}} {
		out := expect(t, exitOK, "vipkv console", file, append(args, flag, "--credentials", keys)...)
		for i, want := range wants {
			expect(t, exitOK, want, "", strings.Fields(strings.Split(out, "\n  vipkv ")[i+1])...)
		}
	}
	expect(t, exitDenied, `no credential of tenant "acne"`, "", "stream", "list", "--credential", "@"+keys+":acne")
	expect(t, exitDenied, "@FILE:TENANT", "", "stream", "list", "--credential", "@"+keys)
}
