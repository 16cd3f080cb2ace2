package raftstore

import (
	"testing"

	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

func TestDiskReserve(t *testing.T) {
	const gib = 1 << 30
	for disk, want := range map[uint64]uint64{
		100 << 20: 20 << 20, gib: gib / 5, 2 * gib: gib / 4, 100 * gib: 5 * gib, 1000 * gib: 8 * gib,
	} {
		if got := DiskReserve(disk); got != want {
			t.Errorf("disk of %d MiB: %d MiB, want %d MiB", disk>>20, got>>20, want>>20)
		}
	}
}

// A disk with free space close to its reserve must not start and stop taking new data all the time.
func TestLowDiskNeedsMoreThanItsReserve(t *testing.T) {
	const mib = 1 << 20
	fs := faultfs.NewSmallFS(engine.MemFS(), 1000*mib)
	s := &Store{Calls: &Calls{},
		cfg: Config{FS: fs, SnapshotDir: "/", DiskReserveBytes: 100 * mib}}
	for _, step := range []struct {
		free         uint64
		low, changed bool
	}{
		{101, false, false}, {99, true, true}, {101, true, false}, {124, true, false},
		{126, false, true}, {101, false, false}, {0, true, true}, {1000, false, true},
	} {
		if err := fs.Fill(step.free * mib); err != nil {
			t.Fatal(err)
		}
		if changed := s.checkSpace(); changed != step.changed || s.Space().Low != step.low {
			t.Errorf("%d MiB free: changed %v, %+v", step.free, changed, s.Space())
		}
	}
	if !s.Space().fits(900*mib) || s.Space().fits(999*mib) {
		t.Errorf("%+v: a range snapshot must leave half of the reserve", s.Space())
	}
}
