//go:build linux

package limits_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/disk"
	"github.com/vipkv/vipkv/chaos/host/limits"
	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
)

func TestMain(m *testing.M) { os.Exit(sandbox.Main(m.Run)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func group(t *testing.T) *limits.Group {
	t.Helper()
	sandboxtest.Need(t, "control groups", limits.Probe)
	g, err := limits.New(strings.ToLower(t.Name()))
	must(t, err)
	t.Cleanup(func() { must(t, g.Close()) })
	return g
}

// run runs a shell command in the groups and returns its duration.
func run(g *limits.Group, command string) (took time.Duration, err error) {
	err = sandbox.InThread(func() error {
		if err := g.Enter(); err != nil {
			return err
		}
		began := time.Now()
		err := exec.Command("sh", "-c", command).Run()
		took = time.Since(began)
		return err
	})
	return took, err
}

func TestCPU(t *testing.T) {
	g := group(t)
	must(t, g.LimitCPU(0.02)) // less than its share of a busy machine
	_, err := run(g, "i=0; while [ $i -lt 30000 ]; do i=$((i+1)); done")
	must(t, err)
	if n, err := g.Throttled(); err != nil || n == 0 {
		t.Errorf("it never had to wait for its share: %v", err)
	}
	must(t, g.LimitCPU(0))
}

func TestMemory(t *testing.T) {
	g := group(t)
	must(t, g.LimitMemory(16<<20))
	if _, err := run(g, "head -c 100000000 /dev/zero | tail -c 100000000 >/dev/null"); err == nil {
		t.Error("it got 100 MB with a limit of 16")
	}
	if refused, err := g.MemoryLimitHits(); err != nil || refused == 0 {
		t.Errorf("it never ran against its limit: %v", err)
	}
	must(t, g.LimitMemory(0))
	_, err := run(g, "head -c 100000000 /dev/zero | tail -c 100000000 >/dev/null")
	must(t, err)
}

func TestSlowWrites(t *testing.T) {
	g := group(t)
	sandboxtest.Need(t, "disks", disk.Probe)
	d, err := disk.New(filepath.Join(t.TempDir(), "disk"), 32<<20)
	must(t, err)
	defer d.Close()
	device, err := d.Device()
	must(t, err)
	const perSecond, writes = 10, 20
	command := "dd if=/dev/zero bs=4k count=20 oflag=dsync status=none of=" + d.Path() + "/x"
	fast, err := run(g, command)
	must(t, err)
	must(t, g.LimitWrites(device, perSecond))
	slow, err := run(g, command)
	must(t, err)
	if least := time.Second * writes / perSecond / 2; slow < least {
		t.Errorf("%d writes took %v, %v without the limit", writes, slow, fast)
	}
	must(t, g.LimitWrites(device, 0))
}

func TestMemoryCountsKills(t *testing.T) {
	sandboxtest.Need(t, "control groups", limits.Probe)
	m, err := limits.NewMemory("kills", 16<<20)
	must(t, err)
	defer func() { must(t, m.Close()) }()
	for want, buffer := range []string{"bs=1M", "bs=64M"} {
		line := append(m.Wrapper(), "dd", "if=/dev/zero", "of=/dev/null", "count=1", buffer)
		ended := exec.Command(line[0], line[1:]...).Run()
		kills, err := m.Kills()
		if must(t, err); (kills > 0) != (want > 0) || (ended != nil) != (want > 0) {
			t.Errorf("dd with %s ends with %v, and %d kills are counted", buffer, ended, kills)
		}
	}
}
