//go:build linux

package logdisk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vipkv/vipkv/chaos/host/disk"
	"github.com/vipkv/vipkv/chaos/host/sandbox"
	"github.com/vipkv/vipkv/chaos/host/sandbox/sandboxtest"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
)

func TestMain(m *testing.M) { os.Exit(sandbox.Main(m.Run)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// store is an engine on a disk of its own.
type store struct {
	engine.Engine
	disk  *disk.Disk
	acked int // the writes with lower numbers were acknowledged
}

func newStore(t *testing.T) *store {
	sandboxtest.Need(t, "disks", disk.Probe)
	d, err := disk.New(filepath.Join(t.TempDir(), "disk"), 64<<20)
	must(t, err)
	s := &store{disk: d}
	t.Cleanup(func() {
		if s.Engine != nil {
			_ = s.Close() // it may have failed
		}
		must(t, d.Close())
	})
	must(t, s.open())
	return s
}

func (s *store) dir() string { return filepath.Join(s.disk.Path(), "store") }

// open opens the engine. It records no syncs, because a sync of that record would commit the journal for the log too.
func (s *store) open() (err error) {
	s.Engine, err = engine.OpenPebble(s.dir(), engine.Options{MemTableBytes: 1 << 20, RecordInterval: time.Hour})
	return err
}

// row returns the row of write i. A few are larger than the log's buffer.
func row(i int) (key, value []byte) {
	repeats := 1 + i*37%900
	if i%200 == 150 {
		repeats = 50_000
	}
	return keys.LogEntry(1, uint64(i)), bytes.Repeat(fmt.Appendf(nil, "%06d", i), repeats)
}

// write commits n further rows, each with a sync, until one fails.
func (s *store) write(n int) error {
	for range n {
		var b storage.Batch
		b.Set(row(s.acked))
		if err := s.Commit(&b, true); err != nil {
			return err
		}
		s.acked++
	}
	return nil
}

// writeDirectly is write, but fails the test unless most syncs were direct.
func (s *store) writeDirectly(t *testing.T, n int) {
	t.Helper()
	before := s.Metrics().DirectSyncs
	must(t, s.write(n))
	if direct := s.Metrics().DirectSyncs - before; direct < uint64(n)*3/4 {
		t.Fatalf("void: only %d of %d syncs were direct", direct, n)
	}
}

// restart follows a power loss. It opens the engine again, and returns an error unless that has all acknowledged writes.
func (s *store) restart(t *testing.T) error {
	_ = s.Close() // it fails without power
	_, err := s.disk.PowerOn()
	must(t, err)
	if err := s.open(); err != nil {
		return err
	}
	for i := range s.acked {
		key, want := row(i)
		if got, err := s.Get(key); err != nil || !bytes.Equal(got, want) {
			return fmt.Errorf("write %d of %d is lost: %v", i, s.acked, err)
		}
	}
	return nil
}

// losePower cuts the power at rest, just after a large row, and during writes. It does so in new logs and in reused ones.
func losePower(t *testing.T) error {
	s := newStore(t)
	for round, writes := range []int{1, 30, 120, 1200, 10} {
		s.writeDirectly(t, writes)
		ended := make(chan error, 1)
		go func() { ended <- s.write(round / 3 * 1000) }()
		must(t, s.disk.PowerOff())
		<-ended // with any result
		if err := s.restart(t); err != nil {
			return fmt.Errorf("round %d: %w", round, err)
		}
	}
	return nil
}

func TestPowerLoss(t *testing.T) { must(t, losePower(t)) }

// countFlushes returns an error if a write is acknowledged before the disk has flushed its own cache. A power loss cannot show
// that, because a loop device keeps what it has received.
func countFlushes(t *testing.T) error {
	s := newStore(t)
	device, err := s.disk.Device()
	must(t, err)
	flushes := func() string {
		text, err := os.ReadFile("/sys/dev/block/" + device + "/stat")
		must(t, err)
		return strings.Fields(string(text))[15]
	}
	for range 60 {
		before := flushes()
		if must(t, s.write(1)); flushes() == before {
			return fmt.Errorf("write %d was acknowledged without a flush", s.acked-1)
		}
	}
	s.writeDirectly(t, 10)
	return nil
}

func TestEachSyncFlushesTheDisk(t *testing.T) { must(t, countFlushes(t)) }

// The log uses the space of the ballast. When that is gone too, the engine fails, and loses nothing.
func TestFullDisk(t *testing.T) {
	s := newStore(t)
	hasBallast := func() bool {
		_, err := os.Stat(filepath.Join(s.dir(), engine.Ballast))
		return err == nil
	}
	for began := time.Now(); !hasBallast() && time.Since(began) < time.Minute; {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(100 * time.Millisecond) // for its preallocation
	must(t, s.disk.Fill())
	must(t, s.write(1)) // a new log has no space yet
	if hasBallast() {
		t.Fatal("void: the ballast was not needed")
	}
	s.writeDirectly(t, 20)
	if err := s.write(100_000); !errors.Is(err, engine.ErrDiskFull) {
		t.Fatalf("after %d writes: %v", s.acked, err)
	}
	must(t, s.disk.RemoveFiller())
	must(t, engine.SyncDir(engine.DefaultFS(), s.disk.Path()))
	must(t, s.disk.PowerOff())
	must(t, s.restart(t))
}

// A write that hangs must not hold a processor. The next collection would wait for it, and stop the whole process.
func TestHangingDiskStallsOnlyTheWrite(t *testing.T) {
	s := newStore(t)
	s.writeDirectly(t, 10)
	must(t, s.disk.Freeze(30*time.Second))
	ended := make(chan error, 1)
	go func() { ended <- s.write(1) }()
	for range 20 {
		time.Sleep(10 * time.Millisecond)
		runtime.GC()
	}
	key, _ := row(0)
	_, err := s.Get(key)
	must(t, err)
	time.Sleep(100 * time.Millisecond)
	if len(ended) > 0 {
		t.Fatalf("the write has not waited for the disk, or everything has: %v", <-ended)
	}
	must(t, errors.Join(s.disk.Thaw(), <-ended))
	s.writeDirectly(t, 10)
	must(t, s.disk.PowerOff())
	must(t, s.restart(t))
}
