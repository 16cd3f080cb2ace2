package engine

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// diskWithFree is the operating system's file system, with a disk of 100 GiB of which freeGiB are free.
type diskWithFree struct {
	vfs.FS
	freeGiB uint64
}

func (d diskWithFree) Unwrap() vfs.FS { return d.FS }

func (d diskWithFree) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 100 << 30, AvailBytes: d.freeGiB << 30}, nil
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// The test keeps each file open, and so sees how much of it Remove has freed by truncating.
func TestRemoveShrinksOnlyNamelessTables(t *testing.T) {
	const size = 3*removeStepBytes + 1
	for name, tc := range map[string]struct {
		file                           string
		linked, low, longSeries, close bool
		wantLeft                       int64
	}{
		"table":            {file: "000007.sst"},
		"hard link":        {file: "000007.sst", linked: true, wantLeft: size},
		"low disk":         {file: "000007.sst", low: true, wantLeft: size},
		"long series":      {file: "000007.sst", longSeries: true, wantLeft: size},
		"closing":          {file: "000007.sst", close: true, wantLeft: size},
		"write-ahead log":  {file: "000007.log", wantLeft: size},
		"local ingest":     {file: "local-7.sst", wantLeft: size},
		"ingest elsewhere": {file: "in/000007.sst", wantLeft: size},
	} {
		t.Run(name, func(t *testing.T) {
			dir, disk, closing := t.TempDir(), diskWithFree{vfs.Default, 50}, make(chan struct{})
			path := filepath.Join(dir, tc.file)
			must(0, os.MkdirAll(filepath.Dir(path), 0o700))
			must(0, os.WriteFile(path, make([]byte, size), 0o600))
			file := must(os.Open(path))
			defer file.Close()
			if tc.linked {
				must(0, os.Link(path, filepath.Join(dir, "backup")))
			}
			if tc.low {
				disk.freeGiB = 9
			}
			if tc.close {
				close(closing)
			}
			fs := &gradualFS{FS: disk, dir: dir, ballast: must(newBallast(disk, dir, nil)),
				pacer: &pacer{}, closing: closing}
			if tc.longSeries {
				fs.seriesBegun = time.Now().Add(-removeSeriesMax)
				fs.lastEnded = time.Now().Add(time.Hour)
			}
			must(0, fs.Remove(path))
			if _, err := os.Stat(path); !os.IsNotExist(err) {
				t.Errorf("the name remains: %v", err)
			}
			if left := must(file.Stat()).Size(); left != tc.wantLeft {
				t.Errorf("%d bytes are left, want %d", left, tc.wantLeft)
			}
		})
	}
}

// fillingDisk is a diskWithFree that has 1 GiB less at each check.
type fillingDisk struct{ diskWithFree }

func (d *fillingDisk) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	d.freeGiB--
	return d.diskWithFree.GetDiskUsage(dir)
}

// The disk becomes low after two steps. The rest of the table must then be freed at once.
func TestRemovalIgnoresFillingDisk(t *testing.T) {
	dir, disk := t.TempDir(), &fillingDisk{diskWithFree{vfs.Default, 50}}
	path := filepath.Join(dir, "000007.sst")
	must(0, os.WriteFile(path, make([]byte, 5*removeStepBytes), 0o600))
	file := must(os.Open(path))
	defer file.Close()
	fs := &gradualFS{FS: disk, dir: dir, ballast: must(newBallast(disk, dir, nil)), pacer: &pacer{}}
	disk.freeGiB = 12
	must(0, fs.Remove(path))
	if left := must(file.Stat()).Size(); left != 3*removeStepBytes {
		t.Errorf("%d bytes were left for the end", left)
	}
}

// While compactions are paced, removals pause longer, and removeSeriesMax does not apply.
func TestLongRemovalDelaysCommits(t *testing.T) {
	const fullSpeed = 0
	now := time.Unix(1000, 0)
	fs := &gradualFS{pacer: &pacer{busyBytes: 100}, seriesBegun: now}
	want := func(when string, after, factor time.Duration) {
		t.Helper()
		now = now.Add(after)
		got, gradual := fs.beginStep(now)
		if gradual != (factor != fullSpeed) || gradual && got != factor {
			t.Errorf("%s: a factor of %d, gradual %v; want %d", when, got, gradual, factor)
		}
	}
	want("not paced", 0, removePauseFactor)
	fs.pacer.start(now)
	want("paced for a long series", pacingTimeMax, removePauseFactorPaced)
	want("after the pacing", removeSeriesMax-1, removePauseFactor)
	want("a long series after the pacing", 1, fullSpeed)
	fs.pacer.start(now)
	want("paced again", 0, removePauseFactorPaced)
	fs.pacer.flushed(pebble.FlushInfo{InputBytes: 101})
	want("busy", 0, removePauseFactor)
	want("busy for a long series", removeSeriesMax, fullSpeed)
}

// An ingest removes its inputs while a table is still being freed. That must not reset the limits of the series.
func TestIngestRestartsSeriesOfRemovals(t *testing.T) {
	fs := &gradualFS{FS: MemFS(), pacer: &pacer{}}
	must(0, must(fs.Create("input", vfs.WriteCategoryUnspecified)).Close())
	fs.beginRemoval()
	for range seriesJobsMax {
		fs.jobEnded()
	}
	must(0, fs.Remove("input"))
	if _, gradual := fs.beginStep(time.Now()); gradual {
		t.Error("the series has forgotten its jobs")
	}
	fs.endRemoval()
	fs.lastEnded = fs.lastEnded.Add(-2 * removeGap)
	fs.beginRemoval()
	if _, gradual := fs.beginStep(fs.seriesBegun); !gradual {
		t.Error("a new series runs at full speed")
	}
}

// A store frees an obsolete table by truncating it, and keeps the tables that replace it intact. The test checks
// this mechanism, not latencies.
func TestFreeingTablesDelaysCommits(t *testing.T) {
	dir, key := t.TempDir(), keys.Data([]byte("key"))
	e := must(OpenPebble(dir, Options{FS: diskWithFree{vfs.Default, 50}}))
	defer e.Close()
	putAndCompact(t, e, key, "old")
	table := must(os.Open(must(filepath.Glob(filepath.Join(dir, "*.sst")))[0]))
	defer table.Close()
	putAndCompact(t, e, key, "new")
	if left := must(table.Stat()).Size(); left != 0 {
		t.Errorf("the obsolete table has %d bytes", left)
	}
	if got := must(e.Get(key)); !bytes.Equal(got, []byte("new")) {
		t.Errorf("read %q", got)
	}
}

// Freeing a huge sparse table step by step would never end. Meanwhile, flushes must not fill Pebble's queue of removals.
func TestRemovalQueueStopsReads(t *testing.T) {
	dir, key := t.TempDir(), keys.Data([]byte("key"))
	e := must(OpenPebble(dir, Options{FS: diskWithFree{vfs.Default, 50}})).(*pebbleEngine)
	defer e.Close()
	putAndCompact(t, e, key, "old")
	table := must(filepath.Glob(filepath.Join(dir, "*.sst")))[0]
	pinsTable := must(e.db.NewIter(nil))
	putAndCompact(t, e, key, "new")
	must(0, os.Truncate(table, 8<<40))
	e.pacer.start(time.Now().Add(time.Hour))
	must(0, pinsTable.Close())
	for _, err := os.Stat(table); err == nil; _, err = os.Stat(table) {
		runtime.Gosched() // until the series has begun
	}
	for range seriesJobsMax {
		must(0, e.db.Set(key, nil, pebble.NoSync))
		must(0, e.db.Flush())
	}
	removed := make(chan struct{})
	go func() {
		e.db.TestOnlyWaitForCleaning()
		close(removed)
	}()
	select {
	case <-removed:
	case <-time.After(2 * time.Minute):
		t.Error("the removals still wait")
	}
}

// A power loss may keep the truncation of an obsolete table, and lose the removal of its name.
func TestOpenRemovesTruncatedObsoleteTable(t *testing.T) {
	dir, key := t.TempDir(), keys.Data([]byte("key"))
	e := must(OpenPebble(dir, Options{}))
	putAndCompact(t, e, key, "old")
	table := must(filepath.Glob(filepath.Join(dir, "*.sst")))[0]
	content := must(os.ReadFile(table))
	putAndCompact(t, e, key, "new")
	must(0, e.Close())
	must(0, os.WriteFile(table, content[:100], 0o600))

	e = must(OpenPebble(dir, Options{}))
	if got := must(e.Get(key)); !bytes.Equal(got, []byte("new")) {
		t.Errorf("read %q", got)
	}
	must(0, e.Close())
	if _, err := os.Stat(table); !os.IsNotExist(err) {
		t.Errorf("the table remains: %v", err)
	}
}

// putAndCompact returns once the tables that have become obsolete are removed.
func putAndCompact(t *testing.T, e Engine, key []byte, value string) {
	var b storage.Batch
	b.Set(key, []byte(value))
	must(0, e.Commit(&b, false))
	lower, upper := keys.DataSpan(nil, nil)
	must(e.Compact(t.Context(), Span{Start: lower, End: upper}, false))
	e.(*pebbleEngine).db.TestOnlyWaitForCleaning()
}
