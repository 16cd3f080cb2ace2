package main

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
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

// guideScript returns the blocks marked "sh" of the README, and then those of the pages that its table lists, in the
// order of the table. Blocks that a reader has to adapt are not marked.
func guideScript(t *testing.T) string {
	t.Helper()
	text := readPage(t, "README.md")
	_, table, _ := strings.Cut(text, "\n## Pages\n")
	guide := regexp.MustCompile(`docs/[a-z]+/(keys|streams|transactions|clients|cluster|tenants|permissions|monitoring|maintenance)\.md`)
	pages := guide.FindAllString(table, -1)
	if len(pages) != 9 {
		t.Fatalf("the README's table lists only these guides: %v", pages)
	}
	for _, page := range pages {
		text += readPage(t, page)
	}
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)\n```sh\n(.*?)```").FindAllStringSubmatch(text, -1) {
		script.WriteString(block[1])
	}
	return script.String()
}

// withFreePorts replaces each loopback address in script with one that is free.
func withFreePorts(t *testing.T, script string) string {
	t.Helper()
	address := regexp.MustCompile(`127\.0\.0\.1:\d+`)
	free := map[string]string{}
	for _, fixed := range address.FindAllString(script, -1) {
		if free[fixed] != "" {
			continue
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		free[fixed] = l.Addr().String()
	}
	return address.ReplaceAllStringFunc(script, func(fixed string) string { return free[fixed] })
}

// The guides work when they are pasted one after the other into one terminal, beside a running demo.
func TestGuides(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: starts two clusters of three processes")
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
	startDemo(t, data)

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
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
}
