package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/cmd/internal/cli/trial"
	"github.com/vipkv/vipkv/kv/client/clienttest"
	"github.com/vipkv/vipkv/proto/rpcerr"
)

// If this variable is set, the test binary behaves like vipkv.
const beVipkv = "VIPKV_TEST_BE_VIPKV"

func TestMain(m *testing.M) {
	if os.Getenv(beVipkv) != "" {
		main()
	}
	// The processes that tests start must not read or change the user's contexts.
	dir, err := os.MkdirTemp("", "vipkv-contexts-")
	if err == nil {
		err = os.Setenv("VIPKV_CONTEXT_FILE", filepath.Join(dir, "contexts.json"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(dir)
	m.Run()
}

// vipkv runs a command line in this process, as main does.
func vipkv(t *testing.T, stdin string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	a := &cli.App{In: strings.NewReader(stdin), Out: &out, Err: &errs, Env: func(string) string { return "" }}
	code = run(t.Context(), a, args)
	return code, out.String(), errs.String()
}

func TestTheProcessEndsWithTheCode(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "--json", "kv", "get", "a", "b")
	cmd.Env = append(os.Environ(), beVipkv+"=1")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != cli.ExitUsage || !json.Valid(out) {
		t.Errorf("%v: %s", err, out)
	}
	cmd = exec.CommandContext(t.Context(), os.Args[0], "version")
	cmd.Env = append(os.Environ(), beVipkv+"=1")
	if out, err := cmd.Output(); err != nil || !strings.HasPrefix(string(out), "vipkv ") {
		t.Errorf("%v: %s", err, out)
	}
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestUsageErrors(t *testing.T) {
	off := []string{"--plaintext", "start", "--data", "x", "--keyfile", "k"}
	config := writeFile(t, "bad.yaml", "data: x\nkeyfile: k\nlissten: 127.0.0.1:1\n")
	for name, c := range map[string]struct {
		args []string
		says string
	}{
		"unknown command":         {[]string{"frobnicate"}, `unknown command "frobnicate"`},
		"unknown subcommand":      {[]string{"kv", "gett", "a"}, "did you mean vipkv kv get?"},
		"unknown flag":            {[]string{"kv", "get", "--colour", "a"}, "unknown flag: --colour"},
		"too few arguments":       {[]string{"kv", "put", "a"}, "usage: vipkv kv put KEY VALUE|-"},
		"bad hex":                 {[]string{"--credential", "x", "kv", "get", "--hex", "zz"}, "not hexadecimal"},
		"no credential":           {[]string{"kv", "get", "a"}, "VIPKV_CREDENTIAL"},
		"bad endpoint":            {[]string{"--credential", "x", "-e", "nowhere", "kv", "get", "a"}, "host:port"},
		"endpoint off loopback":   {[]string{"--plaintext", "--credential", "x", "-e", "192.0.2.1:1", "status"}, "loopback"},
		"bad duration":            {[]string{"--timeout", "soon", "status"}, "invalid argument"},
		"prefix and start":        {[]string{"kv", "scan", "--prefix", "a", "--start", "b"}, "cannot be combined with"},
		"last and after":          {[]string{"stream", "read", "s", "--last", "1", "--after", "1"}, "cannot be combined with"},
		"start without data":      {[]string{"start"}, "--data is missing"},
		"start without keyfile":   {[]string{"start", "--data", "x"}, "vipkv keyfile create"},
		"listen off loopback":     {slices.Concat(off, []string{"--listen", "0.0.0.0:1"}), "leave --plaintext out"},
		"advertise off loopback":  {slices.Concat(off, []string{"--advertise", "a.example:1"}), "leave --plaintext out"},
		"listen on all":           {slices.Concat(off, []string{"--listen", ":1"}), "leave --plaintext out"},
		"a name that is none":     {slices.Concat(off, []string{"--names", "a b"}), "neither an IP address nor a DNS name"},
		"bad tunable":             {[]string{"start", "--data", "x", "--keyfile", "k", "--set", "a"}, "KEY=VALUE"},
		"bad log level":           {[]string{"start", "--data", "x", "--keyfile", "k", "--log-level", "loud"}, "loud"},
		"unknown configuration":   {[]string{"start", "--config", config}, "line 3: field lissten not found"},
		"split whose key":         {[]string{"range", "split", "a"}, "--tenant NAME"},
		"transfer what":           {[]string{"range", "transfer", "x", "1"}, "vipkv range list"},
		"transfer to what":        {[]string{"range", "transfer", "1", "x"}, "1 or s1"},
		"demo without data":       {[]string{"demo"}, "--data is missing"},
		"too many nodes":          {[]string{"demo", "--data", "x", "--nodes", "99"}, "--nodes must be"},
		"import without file":     {[]string{"import"}, "--file is missing"},
		"bench with no callers":   {[]string{"bench", "put", "--callers", "0"}, "--callers"},
		"commit of unknown field": {[]string{"--credential", "x", "kv", "commit", "-"}, "unknown field"},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errs := vipkv(t, `{"mutation":[]}`, c.args...)
			if code != cli.ExitUsage || !strings.Contains(errs, c.says) || !strings.HasPrefix(errs, "vipkv: ") {
				t.Errorf("exit %d, stderr %q, want %q", code, errs, c.says)
			}
			if out != "" {
				t.Errorf("stdout %q", out)
			}
		})
	}
}

func TestExitCodes(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	key := cluster.Tenant("t")
	base := []string{"-e", cluster.Endpoints()[0], "--credential", key, "--timeout", "30s"}
	// The last --credential and --timeout given win.
	for _, c := range []struct {
		name  string
		fault error
		args  []string
		code  int
	}{
		{"put", nil, []string{"kv", "put", "a", "1"}, cli.ExitOK},
		{"get", nil, []string{"kv", "get", "a"}, cli.ExitOK},
		{"missing key", nil, []string{"kv", "get", "b"}, cli.ExitNotFound},
		{"condition", nil, []string{"kv", "put", "--if-absent", "a", "2"}, cli.ExitConflict},
		{"stream conflict", nil, []string{"stream", "append", "s", "x", "--expect-last-seq", "3"}, cli.ExitConflict},
		{"not the admin", nil, []string{"status"}, cli.ExitDenied},
		{"unknown credential", nil, []string{"--credential", "z", "kv", "get", "a"}, cli.ExitDenied},
		{"missing tenant", nil, []string{"--credential", cluster.AdminCredential(), "tenant", "show", "z"},
			cli.ExitNotFound},
		{"tenant exists", nil, []string{"--credential", cluster.AdminCredential(), "tenant", "create", "t"},
			cli.ExitConflict},
		{"invalid", rpcerr.Invalid("key", "empty"), []string{"kv", "get", "a"}, cli.ExitUsage},
		{"throttled", rpcerr.Throttled("quota", time.Hour), []string{"kv", "get", "a"}, cli.ExitUnavailable},
		{"unavailable", status.Error(codes.Unavailable, "x"), []string{"--timeout", "1s", "kv", "get", "a"},
			cli.ExitUnavailable},
		{"ambiguous", rpcerr.Ambiguous("x"), []string{"kv", "put", "a", "1"}, cli.ExitAmbiguous},
		{"integrity", rpcerr.Integrity("tag"), []string{"kv", "get", "a"}, cli.ExitCorrupt},
		{"internal", status.Error(codes.Internal, "x"), []string{"kv", "get", "a"}, cli.ExitOther},
		{"no file", nil, []string{"--credential", "@/does/not/exist", "kv", "get", "a"}, cli.ExitOther},
	} {
		t.Run(c.name, func(t *testing.T) {
			seen := map[string]bool{}
			cluster.Before(func(_ context.Context, call clienttest.Call) error {
				switch {
				case call.Method == "Locate":
					return nil
				case c.code == cli.ExitAmbiguous && seen[call.RequestID]: // ends the call before its timeout
					return status.Error(codes.PermissionDenied, "x")
				}
				seen[call.RequestID] = true
				return c.fault
			})
			code, _, errs := vipkv(t, "", append(append([]string{}, base...), c.args...)...)
			if code != c.code {
				t.Errorf("exit %d, want %d; %s", code, c.code, errs)
			}
			code, out, errs := vipkv(t, "", append(append([]string{"--json"}, base...), c.args...)...)
			document := out
			if c.code != cli.ExitOK {
				document = errs
			}
			var v struct {
				Error *struct {
					Exit    int
					Code    string
					Message string
				}
			}
			if err := json.Unmarshal([]byte(document), &v); err != nil {
				t.Fatalf("%v in %q", err, document)
			}
			if code != c.code || (code != cli.ExitOK && (v.Error.Exit != code || v.Error.Code != cli.ExitCodes()[code].Name)) {
				t.Errorf("exit %d: %s", code, document)
			}
		})
	}
}

// Errors of the command line itself are JSON too, and help is no error.
func TestJSONUsageErrorAndHelp(t *testing.T) {
	code, _, errs := vipkv(t, "", "kv", "get", "--json", "--colour")
	if code != cli.ExitUsage || !json.Valid([]byte(errs)) {
		t.Errorf("exit %d: %s", code, errs)
	}
	for _, args := range [][]string{{}, {"--help"}, {"kv"}, {"help", "start"}, {"version"}} {
		if code, out, errs := vipkv(t, "", args...); code != cli.ExitOK || out == "" || errs != "" {
			t.Errorf("%v: exit %d, %q, %q", args, code, out, errs)
		}
	}
	code, out, _ := vipkv(t, "", "help", "exit-codes")
	page, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	for i, n := range cli.ExitCodes() {
		if !strings.Contains(out, n.Name) || code != cli.ExitOK {
			t.Errorf("help exit-codes does not explain %s", n.Name)
		}
		if !strings.Contains(string(page), fmt.Sprintf("\n| %d | %s |", i, n.Name)) {
			t.Errorf("docs/reference/cli.md does not list %d, %s", i, n.Name)
		}
	}
}

func TestRoundTripsThroughTheCommandLine(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", "@" + writeFile(t, "key", cluster.Tenant("t")+"\n")}
	must := func(stdin string, args ...string) string {
		t.Helper()
		code, out, errs := vipkv(t, stdin, append(append([]string{}, base...), args...)...)
		if code != cli.ExitOK {
			t.Fatalf("%v: exit %d: %s", args, code, errs)
		}
		return out
	}
	binary := "\x00\xff\n"
	var put struct{ Version uint64 }
	if err := json.Unmarshal([]byte(must(binary, "kv", "put", "bin", "-", "--json")), &put); err != nil {
		t.Fatal(err)
	}
	if got := must("", "kv", "get", "bin", "--raw"); got != binary {
		t.Errorf("raw: %q", got)
	}
	if got := must("", "kv", "get", "bin"); got != `"\x00\xff\n"`+"\n" {
		t.Errorf("quoted: %q", got)
	}
	must("", "kv", "put", "--hex", "ff00", "6869")
	for _, c := range [][]string{{"3", "count", "3"}, {"1", "--", "count", "-2"}, {"9", "--max", "count", "9"}} {
		if got := must("", append([]string{"kv", "add"}, c[1:]...)...); got != c[0]+"\n" {
			t.Errorf("add %q: %q", c[1:], got)
		}
	}
	if got := must("", "kv", "scan", "--json"); !strings.Contains(got, `"key":"/wA=","key_encoding":"base64"`) ||
		!strings.Contains(got, `"value":"hi"`) || !json.Valid([]byte(got)) {
		t.Errorf("scan: %s", got)
	}
	must(fmt.Sprintf(`{"conditions":[{"key":"bin","version":%d}],"mutations":[{"key":"bin","delete":true},
		{"key":"n","value":"/w==","value_encoding":"base64"}]}`, put.Version), "kv", "commit", "-")
	if got := must("", "kv", "get", "n", "--raw"); got != "\xff" {
		t.Errorf("after commit: %q", got)
	}
	must("", "stream", "append", "s", "one", "two", "three", "--client-id", "a", "--client-id", "b", "--client-id", "c")
	want := "SEQ  CLIENT ID  BODY\n2    b          two\n3    c          three\n"
	if got := must("", "stream", "read", "s", "--last", "2"); got != want {
		t.Errorf("read:\n%s", got)
	}
	if code, _, errs := vipkv(t, "", append(append([]string{}, base...), "stream", "replace", "s", "4", "x")...); code !=
		cli.ExitNotFound {
		t.Errorf("a record that is not there is replaced: exit %d: %s", code, errs)
	}
	if got := must("", "stream", "truncate", "s", "--before", "3", "--json"); got != "{\"floor_seq\":3}\n" {
		t.Errorf("truncate: %s", got)
	}
	bench := must("", "bench", "append", "--json", "--callers", "1,4", "--duration", "1s", "--streams", "3")
	var result struct {
		Runs []trial.BenchResult
	}
	if err := json.Unmarshal([]byte(bench), &result); err != nil || len(result.Runs) != 2 ||
		result.Runs[1].Operations == 0 || result.Runs[1].Errors != 0 || result.Runs[1].P50 == 0 {
		t.Errorf("bench: %v %s", err, bench)
	}
	bench = must("", "bench", "append", "--json", "--rate", "50", "--duration", "2s", "--streams", "1")
	result.Runs = nil
	if err := json.Unmarshal([]byte(bench), &result); err != nil || len(result.Runs) != 1 ||
		result.Runs[0].Operations != 90 || result.Runs[0].Errors+result.Runs[0].Refused != 0 {
		t.Errorf("bench at a rate: %v %s", err, bench)
	}
	for _, by := range []string{"add", "read", "lock"} {
		must("", "bench", "increment", "--by", by, "--callers", "2", "--duration", "100ms")
		must("", "bench", "transfer", "--by", by, "--callers", "2", "--duration", "100ms")
	}
	must("", "bench", "get", "--callers", "2", "--duration", "1s", "--keys", "500")
}

// A list that ends at the default limit says so on standard error, not in its output.
func TestDefaultLimitsAreTold(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	appended := append(append([]string{}, base...), "stream", "append", "s")
	mutations := make([]string, 101)
	for i := range mutations {
		mutations[i] = fmt.Sprintf(`{"key":"%03d","value":"v"}`, i)
		appended = append(appended, "body")
	}
	commit := fmt.Sprintf(`{"mutations":[%s]}`, strings.Join(mutations, ","))
	if code, _, errs := vipkv(t, commit, append(append([]string{}, base...), "kv", "commit", "-")...); code != cli.ExitOK {
		t.Fatal(errs)
	}
	if code, _, errs := vipkv(t, "", appended...); code != cli.ExitOK {
		t.Fatal(errs)
	}
	for _, c := range []struct {
		args  string
		lines int
		note  string
	}{
		{"kv scan", 101, "more keys follow: --limit N shows more, --limit 0 all\n"},
		{"kv scan --start 001", 101, ""},
		{"kv scan --limit 50", 51, ""},
		{"kv scan --limit 0", 102, ""},
		{"kv scan --json", 100, "more keys follow: --limit N shows more, --limit 0 all\n"},
		{"stream read s", 101, "more records follow: go on with --after 100\n"},
		{"stream read s --reverse", 101, "more records follow: go on with --before 2\n"},
		{"stream read s --after 1", 101, ""},
		{"stream read s --limit 50", 51, ""},
		{"stream read s --limit 0", 102, ""},
		{"stream read s --json", 1, "more records follow: go on with --after 100\n"},
	} {
		code, out, errs := vipkv(t, "", append(append([]string{}, base...), strings.Fields(c.args)...)...)
		if n := strings.Count(out, "\n"); code != cli.ExitOK || n != c.lines || errs != c.note {
			t.Errorf("%s: exit %d, %d lines, %q", c.args, code, n, errs)
		}
	}
}

// An empty list of streams was null in JSON, and a long one ended without a note.
func TestStreamListEmptyAndCut(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"), "--json", "stream"}
	if _, out, errs := vipkv(t, "", append(base, "list")...); out != `{"streams":[]}`+"\n" {
		t.Errorf("no streams: %q, %q", out, errs)
	}
	names := []string{"other"}
	for i := range 1000 {
		names = append(names, fmt.Sprint("s", i))
	}
	if code, _, errs := vipkv(t, "", append(append(base, "fan-out", "body"), names...)...); code != cli.ExitOK {
		t.Fatal(errs)
	}
	for prefix, note := range map[string]string{"s": "", "": "more streams follow: --limit N shows more, --limit 0 all\n"} {
		_, out, errs := vipkv(t, "", append(base, "list", "--prefix", prefix)...)
		if n := strings.Count(out, `"head"`); n != 1000 || errs != note {
			t.Errorf("prefix %q: %d streams, %q", prefix, n, errs)
		}
	}
}

// A measurement with failed operations is an error, unless the caller allows them.
func TestBenchFailsWhenOperationsFail(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	bench := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"),
		"bench", "put", "--callers", "1", "--duration", "1s"}
	for max, want := range map[string]int{"0": cli.ExitOther, "100": cli.ExitOK} {
		failed := false
		cluster.Before(func(_ context.Context, call clienttest.Call) error {
			if call.Method != "Put" || failed {
				return nil
			}
			failed = true
			return status.Error(codes.PermissionDenied, "no")
		})
		code, out, errs := vipkv(t, "", append(append([]string{}, bench...), "--failed-max", max)...)
		if code != want || strings.Contains(errs, "vipkv: 1 of ") != (code != cli.ExitOK) || !strings.Contains(out, "P99") {
			t.Errorf("--failed-max %s: exit %d: %s%s", max, code, out, errs)
		}
	}
}

func TestMistypedFirstWordGetsASuggestion(t *testing.T) {
	if _, _, errs := vipkv(t, "", "stauts"); !strings.Contains(errs, "did you mean vipkv status?") {
		t.Error(errs)
	}
}

func TestIfVersionZeroDoesNotWriteUnconditionally(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	base := []string{"-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t")}
	for _, command := range []string{"kv put k v", "kv del k", "stream replace s 1 v"} {
		args := slices.Concat(base, strings.Fields(command+" --if-version 0"))
		if code, out, errs := vipkv(t, "", args...); code != cli.ExitUsage {
			t.Errorf("%s: exit %d: %s%s", command, code, out, errs)
		}
	}
}

func TestSecondDashAppendsNoEmptyRecord(t *testing.T) {
	cluster := clienttest.Start(t, 1)
	code, out, errs := vipkv(t, "body", "-e", cluster.Endpoints()[0], "--credential", cluster.Tenant("t"),
		"stream", "append", "s", "-", "-")
	if code != cli.ExitUsage {
		t.Errorf("exit %d: %s%s", code, out, errs)
	}
}
