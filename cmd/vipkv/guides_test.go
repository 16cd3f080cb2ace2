package main

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/proto/porttest"
)

var rewriteGuides = flag.Bool("rewrite-guides", false, "replace the outputs in the guides that differ from the real ones")

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The guide's Go code is that of an example, which runs as a test.
func TestGuideToTransactionsQuotesItsExample(t *testing.T) {
	_, block, found := strings.Cut(readPage(t, "docs/develop/transactions.md"), "```go\n")
	block, _, _ = strings.Cut(block, "```")
	example := readPage(t, "kv/client/example_test.go")
	if !found || !strings.Contains(strings.ReplaceAll(example, "\t", ""), strings.ReplaceAll(block, "\t", "")) {
		t.Errorf("kv/client/example_test.go does not have this code:\n%s", block)
	}
}

func TestGuidesToChatQuoteTheirExamples(t *testing.T) {
	for _, name := range []string{"chat", "recipes"} {
		blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readPage(t, "docs/develop/"+name+".md"), -1)
		if len(blocks) == 0 {
			t.Errorf("the guide %s has no Go code", name)
		}
		for _, block := range blocks {
			if example := "kv/client/example_" + name + "_test.go"; !strings.Contains(readPage(t, example), block[1]) {
				t.Errorf("%s does not have this code:\n%s", example, block[1])
			}
		}
	}
}

// guides returns the README, and then the user's pages in the order of the manual's table of contents.
func guides(t *testing.T) []string {
	t.Helper()
	pages := []string{"README.md"}
	for _, link := range regexp.MustCompile(`\]\(([\w/-]+\.md)`).FindAllStringSubmatch(readPage(t, "docs/README.md"), -1) {
		pages = append(pages, "docs/"+link[1])
	}
	return slices.DeleteFunc(pages, func(page string) bool { return strings.HasPrefix(page, "docs/internals/") })
}

// No page has commands to paste that TestGuides does not run.
func TestEveryGuideIsInTheTableOfContents(t *testing.T) {
	listed, found := guides(t), 0
	err := fs.WalkDir(os.DirFS("../.."), "docs", func(page string, _ fs.DirEntry, err error) error {
		if page == "docs/internals" {
			return fs.SkipDir
		}
		if err == nil && filepath.Ext(page) == ".md" && len(examplesOf(t, page)) > 0 {
			if found++; !slices.Contains(listed, page) {
				t.Errorf("%s has blocks marked sh, so docs/README.md must list it", page)
			}
		}
		return err
	})
	if err != nil || found < 20 {
		t.Errorf("found %d guides: %v", found, err)
	}
}

// examplesOf returns the examples of some pages, in order.
func examplesOf(t *testing.T, pages ...string) (all []example) {
	t.Helper()
	for _, page := range pages {
		text := readPage(t, page)
		examples, unchecked := parseExamples(page, text), strings.Count(text, "```text")
		for _, e := range examples {
			if e.shown != "" {
				unchecked--
			}
		}
		if unchecked > 0 {
			t.Errorf("%s has a block marked text that is empty, or does not directly follow one marked sh", page)
		}
		all = append(all, examples...)
	}
	return all
}

// guideScript returns the commands of the examples. If example i shows an output, the real one goes to $OUTPUTS/i. After
// each page, the shell must be fit for the next one.
func guideScript(examples []example) (script string) {
	for i, e := range examples {
		script += ": ======== " + e.page + "\n"
		if e.shown == "" {
			script += e.commands
		} else {
			script += fmt.Sprintf("{\n%s} >\"$OUTPUTS/%d\"\n", e.commands, i)
		}
		if i+1 == len(examples) || examples[i+1].page != e.page {
			script += `test -z "${VIPKV_CREDENTIAL+set}${VIPKV_ENDPOINTS+set}${VIPKV_CONTEXT+set}"` + "\n"
		}
	}
	return script
}

// withFreePorts replaces each loopback address in script with one that is free.
func withFreePorts(t *testing.T, script string) string {
	t.Helper()
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	free := map[string]string{}
	for _, fixed := range address.FindAllString(script, -1) {
		if free[fixed] == "" {
			free[fixed] = porttest.Reserve(t)
		}
	}
	return address.ReplaceAllStringFunc(script, func(fixed string) string { return free[fixed] })
}

// The guides print what they show when they are pasted one after the other into one terminal, beside a running demo.
// Afterwards the demo starts again as `make run` starts it.
func TestGuides(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: starts two clusters, and moves a tenant between nodes")
	}
	for _, program := range []string{"jq", "curl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs jq and curl")
		}
	}
	data := filepath.Join(t.TempDir(), ".vipkv")
	demo := startDemo(t, data)
	paste(t, data, examplesOf(t, guides(t)...))

	demo.stop(t)
	startDemo(t, data)
	again := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(data, "contexts.json")}}
	again.want(cli.ExitOK, "blue", "kv get colour --timeout 5m")
}

// The README's first screen is also checked with -short, on one node.
func TestQuickStart(t *testing.T) {
	first := examplesOf(t, "README.md")[:1]
	if first[0].shown == "" {
		t.Fatal("the README's first example shows no output")
	}
	data := filepath.Join(t.TempDir(), ".vipkv")
	startDemo(t, data, "--nodes", "1", "--set", "tick-interval=20ms")
	paste(t, data, first)
}

// paste runs the examples in one shell, beside the directory of a running demo, and compares their outputs.
func paste(t *testing.T, data string, examples []example) {
	t.Helper()
	dir, outputs := filepath.Dir(data), t.TempDir()
	bin := filepath.Join(dir, "bin")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(bin, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(bin, "vipkv")); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "sh", "-exc", withFreePorts(t, guideScript(examples)))
	shell.Dir = dir
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "OUTPUTS=" + outputs, beVipkv + "=1",
		"VIPKV_CONTEXT_FILE=" + filepath.Join(data, "contexts.json")}
	shell.Stdout, shell.Stderr = t.Output(), t.Output()
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.WaitDelay = time.Second
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	// If a command fails, the nodes that the script has started are still running.
	defer func() { _ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }()
	failed := shell.Wait()
	for i, e := range slices.Backward(examples) { // a rewrite then moves no output that is still to come
		if e.shown == "" {
			continue
		}
		printed, err := os.ReadFile(filepath.Join(outputs, strconv.Itoa(i)))
		switch {
		case err != nil && failed != nil: // the example has not run
		case err != nil:
			t.Error(err)
		case e.shows(string(printed)):
		case *rewriteGuides && failed == nil:
			rewriteExample(t, e, string(printed))
		default:
			t.Errorf("%s:\n%sprints:\n%s\nbut the page shows (-rewrite-guides updates it):\n%s", e.page, e.commands, printed, e.shown)
		}
	}
	if failed != nil {
		t.Fatalf("the last command in the shell's trace failed: %v", failed)
	}
}

// rewriteExample replaces the output that a page shows. It shortens credentials, so that nobody takes them for leaked ones.
func rewriteExample(t *testing.T, e example, printed string) {
	t.Helper()
	printed = regexp.MustCompile(`(vipkv1_\w{12})\S+`).ReplaceAllString(strings.TrimSuffix(printed, "\n"), "$1...")
	text := readPage(t, e.page)
	text = text[:e.shownAt] + printed + "\n" + text[e.shownAt+len(e.shown):]
	if err := os.WriteFile(filepath.Join("..", "..", e.page), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
