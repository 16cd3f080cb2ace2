//go:build linux

package disk_test

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/disk"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
)

// hangEnv is set by TestKilledWhileFrozen to enable TestHang.
const hangEnv = "VKCHAOS_TEST_HANG"

// TestHang freezes a disk, blocks a writer on it, and waits to be killed. It runs only as a child of
// TestKilledWhileFrozen.
func TestHang(t *testing.T) {
	if os.Getenv(hangEnv) == "" {
		t.Skip("needs TestKilledWhileFrozen to run it")
	}
	d := newDisk(t)
	must(t, d.Freeze(10*time.Minute))
	cmd := exec.Command("dd", "if=/dev/zero", "of="+filepath.Join(d.Path(), "x"), "bs=4k", "count=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	_, err := os.Stdout.WriteString("hanging\n")
	must(t, err)
	time.Sleep(10 * time.Minute)
}

// A program is killed while a disk is frozen and a writer blocks. The disk must thaw, and its writer and device must
// disappear.
func TestKilledWhileFrozen(t *testing.T) {
	sandboxtest.Need(t, "disks", disk.Probe)
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestHang$", "-test.v")
	dir := t.TempDir()                                                              // for all files of the child
	cmd.Env = append(os.Environ(), hangEnv+"=1", "VKCHAOS_SANDBOX=", "TMPDIR="+dir) // a sandbox of its own
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	waitForLine(t, out, "hanging")
	if n := attached(t, dir); n != 1 {
		t.Fatalf("%d disks are attached", n)
	}
	must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	for range 600 {
		if attached(t, dir) == 0 {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatal("the disk is attached after a minute")
}

func waitForLine(t *testing.T, r io.Reader, want string) {
	t.Helper()
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		if lines.Text() == want {
			return
		}
		t.Log(lines.Text())
	}
	t.Fatalf("it ended without %q", want)
}

// attached counts the loop devices with a backing file below dir. Other tests may have disks at the same time.
func attached(t *testing.T, dir string) (n int) {
	t.Helper()
	files, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	must(t, err)
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err == nil && strings.HasPrefix(string(b), dir) {
			n++
		}
	}
	return n
}
