package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/data"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestTxn(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"), "txn"}
	for _, c := range []struct {
		in    string
		steps []string
		code  int
		out   string
		err   string
	}{
		{"", []string{"put a/1 10", "add a/2 -3", `put "with space" x  y `, "scan a/"}, cli.ExitOK,
			"KEY  VALUE\na/1  10\na/2  -3\n", ""},
		{"# a comment\nget a/1\n\n add a/1 5\nget a/1\n", []string{"-"}, cli.ExitOK,
			"KEY  VALUE\na/1  10\na/1  15\n", ""},
		{"", []string{"delete a/2", "abort"}, cli.ExitOK, "", "aborted: nothing was written"},
		{"", []string{`get "with space"`, "get a/2"}, cli.ExitOK,
			"KEY         VALUE\nwith space  \"x  y \"\na/2         -3\n", ""},
		{"", []string{"put a/3 1", "get none"}, cli.ExitNotFound, "", "key none"},
		{"", []string{"scan a/3"}, cli.ExitOK, "ok, version", ""},
		{"", []string{"put x text", "add x 1"}, cli.ExitOther, "", "not a whole number"},
		{"", []string{"add a/1 9223372036854775807"}, cli.ExitOther, "", "too large"},
		{"", []string{"add a/1 one"}, cli.ExitUsage, "", `step 1, "add a/1 one": add takes a whole number`},
		{"", []string{"get none", "append s no"}, cli.ExitNotFound, "", "key none"},
		{"", []string{"append s x y", "append t z", "get a/1", "append s z"}, cli.ExitOK,
			"a/1  15\nstream s: ok, 1 to 2\nstream t: ok, 1 to 1\n", ""},
		{"", []string{"append s x", "--json"}, cli.ExitOK, `"first_seq":3,"last_seq":3,"stream":"s"`, ""},
		{"", []string{"append s"}, cli.ExitUsage, "", "takes a stream and a body"},
		{"", []string{"put c 1", "commit"}, cli.ExitOK, "ok, version", ""},
		{"", []string{"commit", "put c 2"}, cli.ExitUsage, "", "must be the last step"},
		{"", []string{"check a/1 >= 15", "check a/1 < 16", "check none <= 0", "check a/2 != 3", "check a/2 exists",
			`check "with space" = x  y `, "check once absent", "put once text"}, cli.ExitOK, "ok, version", ""},
		{"", []string{"check once absent", "add a/1 1"}, cli.ExitConflict, "", `key once fails the check "absent"`},
		{"", []string{"add a/1 -20", "check a/1 >= 0"}, cli.ExitConflict, "", `its value is "-5"`},
		{"", []string{"check a/1 > 15"}, cli.ExitConflict, "", "fails the check"},
		{"", []string{"check once <= 0"}, cli.ExitConflict, "", `its value is "text"`},
		{"", []string{"check none = "}, cli.ExitConflict, "", "it does not exist"},
		{"", []string{"check a/1 > many"}, cli.ExitUsage, "", "a whole number"},
		{"", []string{"check a/1"}, cli.ExitUsage, "", "check takes a key"},
		{"", []string{"get"}, cli.ExitUsage, "", "takes one key"},
		{"", []string{"put a"}, cli.ExitUsage, "", "takes a key and a value"},
		{"", []string{`delete-prefix "a"b`}, cli.ExitUsage, "", "closing quote"},
		{"", []string{"move a b"}, cli.ExitUsage, "", "unknown step"},
		{"", []string{"# debit", "add a/2 5"}, cli.ExitUsage, "", "unknown step"},
		{"\n", []string{"-"}, cli.ExitUsage, "", "0 steps"},
		{"", []string{"get a/1", "--json"}, cli.ExitOK, `"items":[{"key":"a/1","value":"15"}]`, ""},
	} {
		code, out, errs := vipkv(t, c.in, append(append([]string{}, base...), c.steps...)...)
		if code != c.code || !strings.Contains(out, c.out) || !strings.Contains(errs, c.err) {
			t.Errorf("%q: exit %d\n%s%s", c.steps, code, out, errs)
		}
	}
}

// session returns a function that runs a command on one cluster, and checks its exit code and a part of its output.
func session(t *testing.T, locks ...*vipkvpb.Lock) func(in, command string, code int, want string) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	cluster.ShowLocks("t", locks...)
	return func(in, command string, code int, want string) {
		t.Helper()
		got, out, errs := vipkv(t, in, slices.Concat(base, strings.Fields(command))...)
		if got != code || !strings.Contains(out+errs, want) {
			t.Errorf("%s: exit %d\n%s%s", command, got, out, errs)
		}
	}
}

// Each of these inputs used to commit something other than what its author meant.
func TestTxnMisreadsSteps(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"), "txn"}
	for step, want := range map[string]string{
		"put a 1\nabort":   "line break",
		"# debit\nadd a 1": "line break",
		"":                 "empty",
		`put "a\d b" 1`:    "quoted key",
		`put a/"b c" 1`:    "double quotes",
		"put 'a b' 1":      "double quotes",
		"delete d\t":       "double quotes",
		`put "a b 1`:       "quoted key",
		"put \"\xff\" 1":   "quoted key",
	} {
		code, _, errs := vipkv(t, "", slices.Concat(base, []string{step, "add b 5"})...)
		if code != cli.ExitUsage || !strings.Contains(errs, want) {
			t.Errorf("%q: exit %d\n%s", step, code, errs)
		}
	}
	if n := len(cluster.Calls("Commit")); n != 0 {
		t.Errorf("%d calls of Commit", n)
	}
	run := session(t)
	run("put c/1 x\r\nput c/2 y\r\ndelete c/1\r\nscan c/\r\n", "txn -", cli.ExitOK, "VALUE\nc/2  y\n")
	run("# comment\rput a 1\nput b 2", "txn -", cli.ExitUsage, "not followed by LF")
	run("# comment\n\nbad", "txn -", cli.ExitUsage, "line 3")
	run(strings.Repeat("abort\n", data.TxnStepsMax+1), "txn -", cli.ExitUsage, "more than 100000 steps")
}

func TestCommitDropsCondition(t *testing.T) {
	run := session(t)
	const put = `"mutations": [{"key": "a", "value": "1"}]}`
	for conditions, want := range map[string]string{
		`[{"key": "a", "version": 1}], "conditions": []`: "appears twice",
		`[{"key": "a", "version": 1}], "Conditions": []`: "appears twice",
		`[{"key": "a", "version": 1, "version": 0}]`:     "appears twice",
		`null`:                                          "null is not allowed",
		"[{\"key\": \"\xe9\", \"version\": 0}]":         "UTF-8",
		`[{"key": "\ud800a", "version": 0}]`:            "UTF-8",
		`[{"key": "\ud83d\ude00\uDC00", "version": 0}]`: "UTF-8",
	} {
		run(`{"conditions": `+conditions+", "+put, "kv commit -", cli.ExitUsage, want)
	}
	const valid = `{"conditions": [{"key": "\uD83D\ude00 \\ud800 \ufffd", "version": 0}], `
	run(valid+put, "kv commit -", cli.ExitOK, "ok")
}

func TestCommitAppends(t *testing.T) {
	run := session(t)
	const appends = `"appends": [{"stream": "s", "records": [{"body": "hello", "client_id": "m1"}]}]}`
	run(`{"conditions": [{"key": "a", "version": 1}], `+appends, "kv commit -", cli.ExitConflict, "")
	run("{"+appends, "kv commit -", cli.ExitOK, "stream s: ok, 1 to 1")
	run("{"+appends, "kv commit -", cli.ExitOK, "stream s: appended before: 1 to 1")
	run(`{"mutations": [{"key": "a", "value": "1"}], `+appends, "kv commit -", cli.ExitConflict, "another request")
	run(`{"appends": [{"stream": "s", "records": [{}]}]}`, "kv commit -", cli.ExitUsage, "append 0: body")
}

func TestCommitNumbers(t *testing.T) {
	run := session(t)
	run(`{"mutations": [{"key": "a", "add": 3}, {"key": "b", "set_max": 7}]}`, "kv commit -", cli.ExitOK, "ok")
	run(`{"mutations": [{"key": "a", "add": 3}, {"key": "b", "set_max": 5}]}`, "kv commit -", cli.ExitOK, "ok")
	run("get a\nget b", "txn -", cli.ExitOK, "a    6\nb    7\n")
	run(`{"mutations": [{"key": "a", "add": 3, "value": "1"}]}`, "kv commit -", cli.ExitUsage, "combined only with")
}

func TestFanOut(t *testing.T) {
	run := session(t)
	run("", "stream fan-out x a b --client-id m", cli.ExitOK, "a       ok, 1 to 1\nb       ok, 1 to 1\n")
	run("x", "stream fan-out - b c --client-id m", cli.ExitOK, "b       appended before: 1 to 1\nc       ok, 1 to 1\n")
	run("", "stream fan-out y c d --client-id m", cli.ExitConflict, "d       ok, 1 to 1\n")
	run("", "stream fan-out y c --client-id m --json", cli.ExitConflict, `{"outcomes":[{"error":{"code":"conflict"`)
	run(strings.Repeat("x", data.ValueBytesMax), "stream fan-out - a b c d e", cli.ExitUsage, "5.0 MiB")
}

func TestDelRange(t *testing.T) {
	run := session(t)
	run("put a1 x\nput a2 x\nput a3 x\nput b x\nput c1 x\nput d x", "txn -", cli.ExitOK, "ok")
	for _, flags := range []string{"", "--prefix=", "--start a --end=", "--all --prefix a"} {
		run("", "kv del-range "+flags, cli.ExitUsage, "give --prefix")
	}
	run("", "kv del-range --prefix a", cli.ExitOK, "ok, 3 deleted")
	run("", "kv del-range --start a --end c1 --json", cli.ExitOK, `{"deleted":1}`)
	run("put c2 x\ndelete-prefix c\nput c3 x\nscan c", "txn -", cli.ExitOK, "VALUE\nc3   x\n")
	run("", "kv del-range --all", cli.ExitOK, "ok, 2 deleted")
}

func TestTxnOptions(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	code, _, errs := vipkv(t, "", "-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"),
		"txn", "--snapshot", "scan b", "lock a", "add a 1")
	if code != cli.ExitOK {
		t.Fatal(errs)
	}
	commit := cluster.Calls("Commit")[0].Request.(*vipkvpb.CommitRequest)
	if n := len(cluster.Calls("Lock")); n != 2 || len(commit.Unchanged) != 0 {
		t.Errorf("%d calls of Lock, and the commit %v", n, commit)
	}
}
