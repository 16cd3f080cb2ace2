//go:build linux

package disk_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/disk"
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

func newDisk(t *testing.T) *disk.Disk {
	t.Helper()
	sandboxtest.Need(t, "disks", disk.Probe)
	d, err := disk.New(filepath.Join(t.TempDir(), "disk"), 32<<20)
	must(t, err)
	t.Cleanup(func() { must(t, d.Close()) })
	return d
}

// write creates a file. With sync, the file and its directory are synced.
func write(t *testing.T, d *disk.Disk, name string, sync bool) {
	t.Helper()
	f, err := os.Create(filepath.Join(d.Path(), name))
	must(t, err)
	defer f.Close()
	_, err = f.Write(bytes.Repeat([]byte("x"), 100_000))
	must(t, err)
	if !sync {
		return
	}
	must(t, f.Sync())
	dir, err := os.Open(d.Path())
	must(t, err)
	defer dir.Close()
	must(t, dir.Sync())
}

func TestPowerLossTakesWhatWasNotSynced(t *testing.T) {
	d := newDisk(t)
	for round := range 3 {
		kept, lost := "kept"+string(rune('0'+round)), "lost"+string(rune('0'+round))
		write(t, d, kept, true)
		write(t, d, lost, false)
		must(t, d.PowerOff())
		if err := os.WriteFile(filepath.Join(d.Path(), "late"), nil, 0o600); !errors.Is(err, syscall.EIO) {
			t.Errorf("a write without power: %v", err)
		}
		evidence, err := d.PowerOn()
		must(t, err)
		t.Log(evidence)
		if b, err := os.ReadFile(filepath.Join(d.Path(), kept)); err != nil || len(b) != 100_000 {
			t.Errorf("the synced file has %d bytes, %v", len(b), err)
		}
		// The name must be gone too, or a power loss could not reveal a missing sync of a directory.
		if _, err := os.Stat(filepath.Join(d.Path(), lost)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the unsynced file still exists: %v", err)
		}
	}
}

// The sync of any file commits the whole journal, and with it the name of the file that PowerOff leaves unsynced.
// PowerOn took that name as proof that nothing was lost.
func TestPowerLossDuringSyncHasNoEffect(t *testing.T) {
	d := newDisk(t)
	for range 30 {
		f, err := os.Create(filepath.Join(d.Path(), "log"))
		must(t, err)
		var syncing sync.WaitGroup
		syncing.Go(func() {
			defer f.Close()
			for err := error(nil); err == nil; err = f.Sync() { // until the power is off
				_, _ = f.WriteString("x")
			}
		})
		write(t, d, "kept", true)
		must(t, d.PowerOff())
		syncing.Wait()
		_, err = d.PowerOn()
		must(t, err)
	}
}

func TestDetachedDiskIsAnEmptyDirectory(t *testing.T) {
	d := newDisk(t)
	write(t, d, "kept", true)
	must(t, d.Unmount())
	if _, err := os.Stat(filepath.Join(d.Path(), "kept")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file of the disk that is not mounted: %v", err)
	}
	write(t, d, "strange", true)
	must(t, d.Remount())
	if _, err := os.Stat(filepath.Join(d.Path(), "kept")); err != nil {
		t.Error(err)
	}
	must(t, d.Unmount())
	if files, err := os.ReadDir(d.Path()); err != nil || len(files) > 0 {
		t.Errorf("the directory below the disk holds %v, %v", files, err)
	}
	must(t, d.Remount())
}

// blockedFor starts a synced write and returns a channel for its duration.
func blockedFor(t *testing.T, d *disk.Disk, name string) <-chan time.Duration {
	done := make(chan time.Duration, 1)
	began := time.Now()
	go func() {
		write(t, d, name, true)
		done <- time.Since(began)
	}()
	return done
}

func TestFrozenDiskBlocksUntilThawed(t *testing.T) {
	d := newDisk(t)
	must(t, d.Freeze(time.Minute))
	done := blockedFor(t, d, "a")
	select {
	case <-done:
		t.Fatal("a frozen disk was written to")
	case <-time.After(300 * time.Millisecond):
	}
	must(t, d.Thaw())
	if took := <-done; took < 300*time.Millisecond {
		t.Errorf("the write took %v", took)
	}
	must(t, d.Thaw()) // the second call does nothing
}

func TestFrozenDiskIsThawedByItsLimit(t *testing.T) {
	d, began := newDisk(t), time.Now()
	must(t, d.Freeze(time.Second))
	<-blockedFor(t, d, "a")
	if took := time.Since(began); took < time.Second {
		t.Errorf("the disk thawed after %v", took)
	}
	must(t, d.Thaw())
}

func TestFullDisk(t *testing.T) {
	d := newDisk(t)
	must(t, d.Fill())
	free, err := d.FreeBytes()
	must(t, err)
	if free > 128<<10 {
		t.Errorf("%d bytes are free", free)
	}
	err = os.WriteFile(filepath.Join(d.Path(), "big"), make([]byte, 1<<20), 0o600)
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write to a full disk: %v", err)
	}
	must(t, os.Remove(filepath.Join(d.Path(), "big")))
	must(t, d.RemoveFiller())
	must(t, os.WriteFile(filepath.Join(d.Path(), "big"), make([]byte, 1<<20), 0o600))
}

func TestReplacedDiskIsEmpty(t *testing.T) {
	d := newDisk(t)
	write(t, d, "a", true)
	must(t, d.Reformat())
	if _, err := os.Stat(filepath.Join(d.Path(), "a")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file of the old disk: %v", err)
	}
}

func TestSearchFindsWhatWasRemoved(t *testing.T) {
	d := newDisk(t)
	needle := []byte("a canary that nobody else would write 8b1f")
	found, err := d.Search(needle)
	must(t, err)
	if found != 0 {
		t.Fatalf("%d on an empty disk", found)
	}
	name := filepath.Join(d.Path(), "a")
	must(t, os.WriteFile(name, append(make([]byte, 1<<20-7), needle...), 0o600))
	found, err = d.Search(needle)
	must(t, err)
	if found != 1 {
		t.Errorf("found %d of 1", found)
	}
	must(t, os.Remove(name))
	if found, err = d.Search(needle); err != nil || found != 1 {
		t.Errorf("found %d of 1 after the file was removed, %v", found, err)
	}
}
