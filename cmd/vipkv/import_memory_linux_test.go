package main

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/cmd/internal/cli/demo"
)

var importMiB = flag.Int("import-mib", 1, "the size of each file of TestImportMemory, in MiB")

// TestImportMemory measures the resident memory of vipkv import, in a dry run and against a node. The file of small
// conversations has a million of them in 1 GiB.
func TestImportMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("needs time: starts a node")
	}
	const limitMiB = 256
	dir := t.TempDir()
	d := startDemo(t, dir, "--nodes", "1")
	text := strings.Repeat("word ", 50)
	for _, shape := range []struct {
		name, first, last string
		message           func(i int) string
	}{
		{"conversations", "", "", func(i int) string {
			return fmt.Sprintf(`{"conversation":"c%d","from":"ada","client_id":"%d","ts":%d,"text":"%s"}`+"\n", i/3, i, 1500000000+i, text)
		}},
		{"telegram", `{"name":"Team","id":1,"messages":[`, `{"type":"unsupported"}]}`, func(i int) string {
			return fmt.Sprintf(`{"id":%d,"date_unixtime":"%d","from_id":"user%d","text":"%s"},`+"\n", i, 1500000000+i, i%10, text+text+text)
		}},
	} {
		t.Run(shape.name, func(t *testing.T) {
			file := filepath.Join(dir, shape.name)
			f, err := os.Create(file)
			if err != nil {
				t.Fatal(err)
			}
			w, messages := bufio.NewWriter(f), 0
			for size, _ := w.WriteString(shape.first); size < *importMiB<<20; messages++ { // Flush reports a failed write
				n, _ := w.WriteString(shape.message(messages))
				size += max(n, 1)
			}
			if _, _ = w.WriteString(shape.last); w.Flush() != nil || f.Close() != nil {
				t.Fatal("cannot write ", file)
			}
			for _, mode := range []string{"--dry-run", "--times=original", "--continue"} {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "import", "--file", file, "--tenant", shape.name, mode, "--timeout", "10m",
					"-e", d.ready.Endpoints[0], "--credential", "@"+demo.Dir(dir).AdminCredential())
				cmd.Env = append(os.Environ(), beVipkv+"=1", "VIPKV_CONTEXT_FILE="+filepath.Join(dir, "contexts.json"))
				out, peakMiB, err := runMeasured(cmd)
				if err != nil || !strings.Contains(out, fmt.Sprintf("messages: %d,", messages)) {
					t.Fatalf("%s %s: %v\n%s", shape.name, mode, err, out)
				}
				if t.Logf("%s %s: %d messages, at most %d MiB", shape.name, mode, messages, peakMiB); peakMiB >= limitMiB || peakMiB == 0 {
					t.Errorf("the limit is %d MiB", limitMiB)
				}
			}
		})
	}
}

// runMeasured runs a command, and returns its output and its peak of resident memory. It polls, because the figure of
// getrusage(2) begins at the peak of the parent.
func runMeasured(cmd *exec.Cmd) (output string, peakMiB int, err error) {
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return "", 0, err
	}
	ended, poll := make(chan error, 1), time.NewTicker(10*time.Millisecond)
	defer poll.Stop()
	go func() { ended <- cmd.Wait() }()
	for {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // fails once the process has ended
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var kiB int
		if _, err := fmt.Sscan(line, &kiB); err == nil {
			peakMiB = (kiB + 1023) >> 10
		}
		select {
		case err := <-ended:
			return out.String(), peakMiB, err
		case <-poll.C:
		}
	}
}
