package main

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto/porttest"
)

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

func TestGuideToChatQuotesItsExample(t *testing.T) {
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readPage(t, "docs/develop/chat.md"), -1)
	if len(blocks) == 0 {
		t.Error("the guide has no Go code")
	}
	for _, block := range blocks {
		if !strings.Contains(readPage(t, "kv/client/example_chat_test.go"), block[1]) {
			t.Errorf("kv/client/example_chat_test.go does not have this code:\n%s", block[1])
		}
	}
}

// shellBlocks returns the blocks of a page that are marked "sh". Blocks that a reader has to adapt are not marked.
func shellBlocks(page string) (script string) {
	for _, block := range regexp.MustCompile("(?sm)^ *```(?:sh|bash|shell)\n(.*?)```").FindAllStringSubmatch(page, -1) {
		script += block[1]
	}
	return script
}

// guides returns the README, and then the user's pages that its table lists, in the order of the table.
func guides(t *testing.T) []string {
	t.Helper()
	_, table, _ := strings.Cut(readPage(t, "README.md"), "\n## Pages\n")
	pages := append([]string{"README.md"}, regexp.MustCompile(`docs/[\w/-]+\.md`).FindAllString(table, -1)...)
	return slices.DeleteFunc(pages, func(page string) bool { return strings.HasPrefix(page, "docs/internals/") })
}

// No page has commands to paste that TestGuides does not run.
func TestEveryGuideIsInTheReadmesTable(t *testing.T) {
	listed, found := guides(t), 0
	err := fs.WalkDir(os.DirFS("../.."), "docs", func(page string, _ fs.DirEntry, err error) error {
		if page == "docs/internals" {
			return fs.SkipDir
		}
		if err == nil && filepath.Ext(page) == ".md" && shellBlocks(readPage(t, page)) != "" {
			if found++; !slices.Contains(listed, page) {
				t.Errorf("%s has blocks marked sh, so the README's table must list it", page)
			}
		}
		return err
	})
	if err != nil || found < 20 {
		t.Errorf("found %d guides: %v", found, err)
	}
}

// guideScript returns the commands of all guides. After each guide, the shell must be fit for the next one.
func guideScript(t *testing.T) (script string) {
	t.Helper()
	for _, page := range guides(t) {
		if commands := shellBlocks(readPage(t, page)); commands != "" {
			script += ": ======== " + page + "\n" + commands +
				`test -z "${VIPKV_CREDENTIAL+set}${VIPKV_ENDPOINTS+set}${VIPKV_CONTEXT+set}"` + "\n"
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

// The guides work when they are pasted one after the other into one terminal, beside a running demo. Afterwards the demo
// starts again as `make run` starts it.
func TestGuides(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: starts two clusters, and moves a tenant between nodes")
	}
	for _, program := range []string{"jq", "curl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs jq and curl")
		}
	}
	dir := t.TempDir()
	data, bin := filepath.Join(dir, ".vipkv"), filepath.Join(dir, "bin")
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
	demo := startDemo(t, data)

	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	shell := exec.CommandContext(ctx, "sh", "-exc", withFreePorts(t, guideScript(t)))
	shell.Dir = dir
	shell.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, beVipkv + "=1",
		"VIPKV_CONTEXT_FILE=" + filepath.Join(data, "contexts.json")}
	shell.Stdout, shell.Stderr = t.Output(), t.Output()
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.WaitDelay = time.Second
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	// If a command fails, the nodes that the script has started are still running.
	defer func() { _ = syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }()
	if err := shell.Wait(); err != nil {
		t.Fatalf("the last command in the output above failed: %v", err)
	}

	demo.stop(t)
	startDemo(t, data)
	again := &contextShell{t: t, env: map[string]string{"VIPKV_CONTEXT_FILE": filepath.Join(data, "contexts.json")}}
	again.want(exitOK, "blue", "kv get colour --timeout 5m")
}
