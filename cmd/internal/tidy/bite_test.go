package tidy

import (
	"fmt"
	"strings"
	"testing"
)

// Each check must find a minimal offence and accept the allowed variants.
func TestChecksBite(t *testing.T) {
	layers := func(s string) string { return "package x\nimport _ \"" + s + "\"\n" }
	own := func(s string) string { return layers(module + "/" + s) }
	for _, c := range []struct {
		check func(*Tree) []Offence
		path  string
		text  string
		want  string // "": no offence
	}{
		{Layers, "proto/x.go", own("raftstore"), "higher layer"},
		{Layers, "txn/x.go", own("raftstore"), "sibling"},
		{Layers, "txn/x_test.go", own("placement"), "sibling"},
		{Layers, "kv/node/x.go", own("chaos"), "only cmd may import"},
		{Layers, "cmd/vipkv/x.go", own("chaos/sim"), ""},
		{Layers, "cmd/other/x.go", own("chaos/sim"), "only cmd may import"},
		{Layers, "kv/node/x.go", own("raftstore/engine"), ""},
		{Layers, "kv/client/x.go", own("encryption"), "proto and grpc only"},
		{Layers, "kv/client/x.go", layers("github.com/spf13/pflag"), "proto and grpc only"},
		{Layers, "kv/client/x.go", layers("google.golang.org/grpc"), ""},
		{Layers, "raftstore/replica/x.go", own("raftstore/engine"), "pure core"},
		{Layers, "raftstore/x_test.go", layers("github.com/cockroachdb/pebble/v2/vfs"), "raftstore/engine hides"},
		{Layers, "raftstore/engine/x_test.go", layers("github.com/cockroachdb/pebble/v2/vfs"), ""},
		{Layers, "placement/x.go", layers("go.etcd.io/raft/v3"), "inside raftstore"},
		{Layers, "txn/mvcc/x.go", layers("sync/atomic"), "PURE"},
		{Layers, "txn/mvcc/x_test.go", layers("time"), ""},
		{Layers, "txn/mvcc/x.go", "package x\nfunc f() { go f() }\n", "starts a goroutine"},
		{Layers, "raftstore/x.go", layers("testing"), "only tests"},
		{Layers, "raftstore/enginetest/x.go", layers("testing"), ""},
		{Layers, "stray/x.go", "package x\n", "no layer"},
		{Layers, "kv/stray/x.go", "package x\n", "none of the folders of kv"},
		{Layers, "kv/node/x.go", own("kv/operate/doctor"), "is not below"},
		{Layers, "kv/backup/x.go", own("kv/gateway"), "is not below"},
		{Layers, "kv/node/x_test.go", own("kv/operate/doctor"), ""},
		{Layers, "kv/tenant/x.go", own("txn/mvcc"), "registry of tenants"},
		{Layers, "kv/tenant/custody/x.go", own("txn/mvcc"), ""},

		{Calls, "kv/x.go", "package x\nimport \"fmt\"\nfunc f() { fmt.Println() }\n", "fmt.Println"},
		{Calls, "cmd/vipkv/x.go", "package x\nimport \"fmt\"\nfunc f() { fmt.Println() }\n", ""},
		{Calls, "kv/x.go", "package x\nimport l \"log\"\nfunc f() { l.Fatal() }\n", "slog"},
		{Calls, "cmd/vipkv/x.go", "package x\nimport \"os\"\nfunc f() { os.Exit(1) }\n", "main turns into an exit code"},
		{Calls, "cmd/vipkv/main.go", "package x\nimport \"os\"\nfunc f() { os.Exit(1) }\n", ""},
		{Calls, "kv/x.go", "package x\nimport \"time\"\nfunc f() { time.Sleep(1) }\n", "time.Sleep"},
		{Calls, "kv/x.go", "package x\nfunc init() {}\n", "init"},
		{Calls, "kv/x.go", "package x\nfunc f() { panic(1) }\n", "panic"},
		{Calls, "kv/x.go", "package x\nfunc invariant() { panic(1) }\n", ""},
		{Calls, "kv/x.go", "package x\nfunc f() { panic(fmt.Sprintf(\"invariant: %d\", 1)) }\n", ""},

		{State, "kv/x.go", "package x\nvar n = map[int]int{}\n", "var n"},
		{State, "kv/x.go", "package x\nvar a, b int\n", "var b"},
		{State, "kv/x.go", "package x\nimport \"errors\"\nvar ErrX = errors.New(\"x\")\n", ""},
		{State, "kv/x.go", "package x\nimport \"regexp\"\nvar re = regexp.MustCompile(\"x\")\nvar _ error = nil\n", ""},
		{State, "kv/x.go", "package x\nimport _ \"embed\"\n//go:embed x\nvar page []byte\n", ""},
		{State, "proto/fault/x.go", "package x\nvar on bool\n", ""},

		{Tests, "kv/x_test.go", "package x\nimport \"time\"\nfunc f() { time.Sleep(1) }\n", "time.Sleep"},
		{Tests, "chaos/x_test.go", "package x\nimport \"time\"\nfunc f() { time.Sleep(1) }\n", ""},
		{Tests, "kv/x_test.go", "package x\nfunc f(t T) { t.Skip(\"slow\") }\n", "capability"},
		{Tests, "kv/x_test.go", "package x\nfunc f(t T) { t.Skip(\"needs root\") }\n", ""},
		{Tests, "kv/x_test.go", "package x\nfunc f(t *rapid.T) { t.Skip() }\nfunc g(t T) {}\n", ""},
		{Tests, "kv/x_test.go", "package x\nfunc f(t *rapid.T) {}\nfunc g(t T) { t.Skip() }\n", "capability"},
	} {
		tree := newTree()
		tree.add(c.path, []byte(c.text))
		if len(tree.parseErrors) > 0 {
			t.Fatal(tree.parseErrors)
		}
		got := fmt.Sprint(c.check(tree))
		if (c.want == "") != (got == "[]") || !strings.Contains(got, c.want) {
			t.Errorf("%s\n%s\ngot %s, want %q", c.path, c.text, got, c.want)
		}
	}
}

func TestDocumentsBite(t *testing.T) {
	tree := newTree()
	tree.add("README.md", []byte("[a](docs/a.md) [b](docs) [c](https://c.d/e)\n```go\n\tx := 1\n\ty := 2\n```\n"))
	tree.add("docs/b.md", []byte("[up](../README.md)\n"))
	tree.add("go.mod", []byte("require (\n\ta.b/c v1.0.0\n\ta.b/d v1.0.0\n\ta.b/e v1.0.0 // indirect\n)\n"))
	tree.add(dependenciesADR, []byte("| a.b/c | because |\n"))
	tree.add("docs/internals/adr/0002-x.md", nil)
	tree.add(readmeExample, []byte("package x\n\nfunc f() {\n\tx := 1\n}\n"))
	want := []string{
		"README.md: links to docs/a.md, which is not there",
		"docs/internals/adr/0002-x.md: has the number of " + dependenciesADR,
		dependenciesADR + ": gives no reason for a.b/d",
		`README.md: "y := 2" is not in ` + readmeExample,
	}
	if got := fmt.Sprintf("%q", Documents(tree)); got != fmt.Sprintf("%q", want) {
		t.Errorf("got %s, want %q", got, want)
	}
}

func TestBrokenLinkWithAnchorIsFound(t *testing.T) {
	tree := newTree()
	tree.add("README.md", []byte("[a](a.md#x) [b](README.md#y) [c](#z) [d](https://e.f/g#h)\n"))
	if got := brokenLinks(tree); len(got) != 1 || !strings.Contains(got[0].What, "a.md,") {
		t.Errorf("got %q", got)
	}
}

func TestIndirectImportsOfTheSDKCount(t *testing.T) {
	for file, want := range map[string]int{"proto/codec/x.go": 1, "proto/codec/x_test.go": 0, "proto/other/x.go": 0} {
		tree := newTree()
		tree.add("kv/client/x.go", []byte("package x\nimport _ \""+module+"/proto/codec\"\n"))
		tree.add(file, []byte("package x\nimport _ \""+module+"/proto/vipkv/node/v1\"\n"))
		if got := SmallSDK(tree); len(got) != want {
			t.Errorf("an import in %s: %v", file, got)
		}
	}
}
