package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/client/clienttest"
)

// expect runs a command line, checks its exit code and that its output contains want, and returns standard output.
func expect(t *testing.T, code int, want, stdin string, args ...string) string {
	t.Helper()
	got, out, errs := vipkv(t, stdin, args...)
	if got != code || !strings.Contains(out+errs, want) || regexp.MustCompile(`main\.|unmarshal|strconv`).MatchString(errs) {
		t.Errorf("%q: exit %d, want %d and %q:\n%s%s", args, got, code, want, out, errs)
	}
	return out
}

func TestEveryFlagReadsDaysAndDecimalNumbers(t *testing.T) {
	checked := 0
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			text, want := "010", "10"
			_, past := f.Value.(cli.PastTime)
			if since, ok := f.Value.(cli.SinceTime); ok {
				past = true
				if err := errors.Join(since.Set("7d"), since.Set("-7d"), since.Set("0")); err != nil || !since.At.IsZero() {
					t.Errorf("%s --%s: %v, %v", c.CommandPath(), f.Name, since.At, err)
				}
			}
			switch kind := f.Value.Type(); {
			case kind == "duration":
				text, want = "7d", "168h0m0s 7d"
			case past:
				text, want = "1970-01-02T00:00:00Z", "1970-01-02T00:00:00.000Z"
			case kind == "intSlice":
				want = "[10]"
			case kind == "size":
				text, want = "4096B", "4KiB"
			case !strings.Contains(kind, "int") && kind != "time":
				return
			}
			checked++
			if err := f.Value.Set(text); err != nil || !slices.Contains(strings.Fields(want), f.Value.String()) {
				t.Errorf("%s --%s %s: %s, %v", c.CommandPath(), f.Name, text, f.Value, err)
			}
		})
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(&cli.App{}))
	if checked < 30 {
		t.Errorf("only %d flags", checked)
	}
}

// A program that holds all JSON numbers as floats, like jq, can still write on a condition.
func TestVersionsSurviveRounding(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0] + ", ", "--credential", cluster.Tenant("t"), "--json"}
	run := func(stdin, line string) string {
		t.Helper()
		return expect(t, cli.ExitOK, "", stdin, slices.Concat(base, strings.Fields(line))...)
	}
	version := func(out string) string {
		var v map[string]any
		if err := json.Unmarshal([]byte(out), &v); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(v["version_text"])
	}
	run("", "kv put k 1 --ttl 7d")
	run("", "kv put k 2 --if-version "+version(run("", "kv get k")))
	quoted := fmt.Sprintf("%q", version(run("", "kv get k"))) // as jq prints it without -r
	run("", "kv get k --at "+quoted)
	run("", "kv put k 2 --if-version "+quoted)
	for _, field := range []string{`"version"`, `"version":4.7e+17,"version_text"`} {
		run(fmt.Sprintf(`{"conditions":[{"key":"k",%s:%q}],"mutations":[{"key":"k","value":"3"}]}`,
			field, version(run("", "kv get k"))), "kv commit -")
	}
	exact := regexp.MustCompile(`"(version|last_version|at|safe_point|transaction)":(\d+)`)
	for _, line := range []string{"kv put a 1", "kv add a 1", "kv get a", "kv scan", "kv del a", "txn -", "debug mvcc k",
		"stream append s x", "stream fan-out x s", "stream read s", "stream head s", "stream list"} {
		out := run("put a 1\nappend s x", line)
		numbers := exact.FindAllStringSubmatch(out, -1)
		for _, m := range numbers {
			if !strings.Contains(out, fmt.Sprintf(`"%s_text":"%s"`, m[1], m[2])) {
				t.Errorf("%s: %s has no text: %s", line, m[1], out)
			}
		}
		if len(numbers) == 0 {
			t.Errorf("%s: no version in %s", line, out)
		}
	}
}

func TestReadAtATime(t *testing.T) {
	for _, text := range []string{"1700000000", "1700000000000", "2023-11-14T22:13:20Z"} {
		var at cli.ReadTime
		var errs strings.Builder
		err := at.Set(text)
		(&cli.App{Err: &errs}).NoteReadTime(at)
		if err != nil || at.Timestamp != 1700000000000<<18 || !strings.Contains(errs.String(), "2023-11-14T22:13:20.000Z") {
			t.Errorf("%s: %d, %q, %v", text, at.Timestamp, &errs, err)
		}
	}
	expect(t, cli.ExitUsage, "has no time zone", "", "kv", "scan", "--at", "2026-12-27 09:29:34")
}

func TestCommitAndScriptAsPeopleSaveThem(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	for _, c := range []struct {
		text string
		code int
		want string
	}{
		{`{"conditions":[{"key":"a","version":"0"}],"mutations":[{"key":"a","value":"1"}]}`, cli.ExitOK, "ok"},
		{"\ufeff{\"mutations\":[{\"key\":\"a\",\"add\":\"2\"}]}\r\n", cli.ExitOK, "ok"},
		{`{"mutations":[{"key":"a","value":1}]}`, cli.ExitUsage, "c.json: line 1: mutations[0].value must be a string"},
		{"{\"mutations\":[\n{\"key\":\"a\",\"value\":\"1\"},\n]}", cli.ExitUsage, "c.json: line 3: a comma"},
		{"{\"conditions\":[\n{\"key\":\"a\",\"version\":4.7e+17}]}", cli.ExitUsage, `line 2: condition 0: version: "4.7e+17"`},
		{"{\"conditions\":[\n{\"key\":\"a\",\"version\":\"\"}]}", cli.ExitUsage, "not a whole number"},
		{"\xff\xfe{\x00", cli.ExitUsage, "UTF-16"},
	} {
		expect(t, c.code, c.want, "", append(base, "kv", "commit", writeFile(t, "c.json", c.text))...)
	}
	expect(t, cli.ExitOK, "a    3\nb    1\n", "\ufeffput b 1\r\nget a\r\nget b\r\n", append(base, "txn", "-")...)
	expect(t, cli.ExitUsage, "UTF-16", "\xff\xfep\x00", append(base, "txn", "-")...)
}

func TestSecretsAsPeopleSaveThem(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	get := func(code int, want, credential string) {
		t.Helper()
		expect(t, code, want, "", "-e", cluster.Endpoints()[0], "--credential", credential, "kv", "put", "a", "1")
	}
	created := expect(t, cli.ExitOK, "", "", "-e", cluster.Endpoints()[0], "--credential", cluster.AdminCredential(),
		"tenant", "create", "x")
	credential := cluster.Tenant("t")
	file := writeFile(t, "key", "\ufeff"+credential+"\r\n")
	t.Setenv("HOME", filepath.Dir(file))
	for _, good := range []string{"@" + file, "@~/key", credential + "\r", "@" + writeFile(t, "out", created)} {
		get(cli.ExitOK, "ok", good)
	}
	get(cli.ExitDenied, "write @"+file, file)
	get(cli.ExitUsage, "none is empty", "@"+writeFile(t, "none", "\n"))
	get(cli.ExitDenied, "2 credentials", "@"+writeFile(t, "two", created+credential))

	dir := t.TempDir()
	start := []string{"start", "--data", filepath.Join(dir, "data"), "--keyfile", "none", "--join", "127.0.0.1:1", "--join-token"}
	expect(t, cli.ExitUsage, "token is empty", "", append(start, "@"+writeFile(t, "token", "\n"))...)
	expect(t, cli.ExitUsage, "the token is empty", "", append(start, "")...)
	expect(t, cli.ExitUsage, "write @", "", append(start, file)...)

	keyfile := filepath.Join(dir, "keyfile")
	expect(t, cli.ExitOK, "", "", "keyfile", "create", keyfile)
	content, err := os.ReadFile(keyfile)
	if err != nil {
		t.Fatal(err)
	}
	marked := writeFile(t, "marked", "\ufeff"+strings.ReplaceAll(string(content), "\n", "\r\n"))
	if _, err := encryption.AddRootKey(marked); err != nil {
		t.Errorf("a keyfile with a byte order mark: %v", err)
	}
}

func TestMistakesInTheConfigAreLocated(t *testing.T) {
	t.Chdir(t.TempDir())
	for more, want := range map[string]string{
		"log_level: info":              "line 3: field log_level not found; did you mean log-level?",
		"log-level: loud":              `line 3: log-level: unknown level "loud"`,
		"listen: 7400":                 `line 3: listen: "7400" is not an address`,
		"locality: [zone=a]":           "line 3: a map with",
		"identity: $HOME/id":           "line 3: identity: $HOME is not expanded",
		"set:\n\n  history: yesterday": "line 5: set: ",
	} {
		file := writeFile(t, "c.yaml", "data: d\nkeyfile: k\n"+more)
		expect(t, cli.ExitUsage, file+": "+want, "", "start", "--config", file)
	}
	file := writeFile(t, "c.yaml", "data: d\nkeyfile: k\nset:\n  history: 1d\n")
	expect(t, cli.ExitUsage, "vipkv: --set: ", "", "start", "--config", file, "--set", "history=x")
}
