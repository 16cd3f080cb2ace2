package engine_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

const chunkBytes = 64 << 10

// writeChunks commits incompressible chunks, each with a sync, until one fails.
func writeChunks(e engine.Engine, from, to int) (next int, err error) {
	random := rand.NewChaCha8([32]byte{})
	for i := from; i < to; i++ {
		v := make([]byte, chunkBytes)
		_, _ = random.Read(v) // never fails
		var b storage.Batch
		b.Set(keys.Store(fmt.Sprintf("chunk%06d", i)), v)
		if err := e.Commit(&b, true); err != nil {
			return i, err
		}
	}
	return to, nil
}

// A store on a full disk continues with the space of its ballast. When that is full too, the store fails. It can be
// opened again as soon as there is a little space, and has every acknowledged write.
func TestFullDiskUsesTheBallast(t *testing.T) {
	fs := faultfs.NewSmallFS(engine.MemFS(), 64<<20) // the ballast is 8 MiB
	o := engine.Options{FS: fs, MemTableBytes: 1 << 20, CacheBytes: 1 << 20}
	e, err := engine.OpenPebble(storeDir, o)
	if err != nil {
		t.Fatal(err)
	}
	if err := engine.RestoreBallast(e); err != nil {
		t.Fatal(err)
	}
	acked, err := writeChunks(e, 0, 10)
	if err != nil {
		t.Fatal(err)
	}
	if err := fs.Fill(0); err != nil {
		t.Fatal(err)
	}
	if acked, err = writeChunks(e, acked, acked+40); err != nil {
		t.Fatalf("after %d chunks: %v", acked, err)
	}
	if acked, err = writeChunks(e, acked, acked+1000); !errors.Is(err, engine.ErrDiskFull) {
		t.Fatalf("after %d chunks: %v", acked, err)
	}
	t.Logf("%d KiB were written without a free byte", (acked-10)*chunkBytes>>10)
	if err := e.Close(); !errors.Is(err, engine.ErrDiskFull) {
		t.Fatal(err)
	}
	if err := fs.Fill(8 << 20); err != nil {
		t.Fatal(err)
	}
	if e, err = engine.OpenPebble(storeDir, o); err != nil {
		t.Fatal(err)
	}
	for i := range acked {
		if _, err := e.Get(keys.Store(fmt.Sprintf("chunk%06d", i))); err != nil {
			t.Fatalf("chunk %d of %d: %v", i, acked, err)
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

// A store that was closed with a ballast can be opened on a full disk.
func TestStoreOpensOnFullDisk(t *testing.T) {
	fs := faultfs.NewSmallFS(engine.MemFS(), 64<<20)
	o := engine.Options{FS: fs, MemTableBytes: 1 << 20, CacheBytes: 1 << 20}
	for round := range 3 {
		e, err := engine.OpenPebble(storeDir, o)
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if round == 0 {
			if err := engine.RestoreBallast(e); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := writeChunks(e, 10*round, 10*round+10); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		if round == 0 {
			if err := fs.Fill(0); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// warnings is a slog.Handler that sends the texts of warnings to a channel.
type warnings struct {
	slog.Handler
	texts chan string // capacity 100; more are dropped
}

// Handle implements slog.Handler.
func (w *warnings) Handle(_ context.Context, r slog.Record) error {
	if r.Level == slog.LevelWarn {
		select {
		case w.texts <- r.Message:
		default:
		}
	}
	return nil
}

// Compactions leave the last free space to the log and to flushes. The store continues without compactions.
func TestCompactionWithoutSpaceIsNoFailure(t *testing.T) {
	fs := faultfs.NewSmallFS(engine.MemFS(), 256<<20) // the ballast is 32 MiB
	w := &warnings{slog.NewTextHandler(t.Output(), nil), make(chan string, 100)}
	e, err := engine.OpenPebble(storeDir, engine.Options{
		FS: fs, MemTableBytes: 256 << 10, CacheBytes: 1 << 20, Logger: slog.New(w)})
	if err != nil {
		t.Fatal(err)
	}
	if err := engine.RestoreBallast(e); err != nil {
		t.Fatal(err)
	}
	if err := fs.Fill(7 << 20); err != nil {
		t.Fatal(err)
	}
	acked := 0
	for range 2 { // the first files have no overlapping files to merge with
		if acked, err = writeChunks(e, 0, 20); err != nil {
			t.Fatal(err)
		}
	}
	if text := <-w.texts; text != "no space for a compaction, which is retried later" {
		t.Fatal(text)
	}
	if _, err := writeChunks(e, acked, acked+10); err != nil {
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

// A store that takes no new data does not fill its memtable. Deletions must free disk space nevertheless.
func TestDeletionsGiveSpaceBack(t *testing.T) {
	fs := faultfs.NewSmallFS(engine.MemFS(), 64<<20) // the ballast is 8 MiB, which holds all memtables
	e, err := engine.OpenPebble(storeDir, engine.Options{
		FS: fs, MemTableBytes: 2 << 20, CacheBytes: 1 << 20, SpaceInterval: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	acked, err := writeChunks(e, 0, 100)
	if err := errors.Join(err, engine.RestoreBallast(e)); err != nil {
		t.Fatal(err)
	}
	before := e.Metrics().TableBytes
	var b storage.Batch
	for i := range acked {
		b.Delete(keys.Store(fmt.Sprintf("chunk%06d", i)))
	}
	if err := e.Commit(&b, true); err != nil {
		t.Fatal(err)
	}
	if err := fs.Fill(1 << 20); err != nil {
		t.Fatal(err)
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for e.Metrics().TableBytes > before/10 { // ends with the test binary's timeout, not with a slow machine's
		<-tick.C
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

// fillingFS is a disk that another program fills right after the first ballast file was created.
type fillingFS struct {
	*faultfs.SmallFS
	once sync.Once
}

// Create implements engine.FS.
func (s *fillingFS) Create(name string, c vfs.DiskWriteCategory) (engine.File, error) {
	f, err := s.SmallFS.Create(name, c)
	if err == nil && s.PathBase(name) == engine.Ballast {
		s.once.Do(func() { err = s.Fill(1500 << 10) })
	}
	return f, err
}

func TestIncompleteBallastIsMadeAgain(t *testing.T) {
	fs := &fillingFS{SmallFS: faultfs.NewSmallFS(engine.MemFS(), 64<<20)} // the ballast is 8 MiB
	e, err := engine.OpenPebble(storeDir, engine.Options{FS: fs, MemTableBytes: 1 << 20, CacheBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	_ = engine.RestoreBallast(e) // fails, unless the engine's own attempt has failed before
	fs.Grow(0)
	if err := errors.Join(engine.RestoreBallast(e), e.Close()); err != nil {
		t.Fatal(err)
	}
	if u, err := fs.GetDiskUsage(storeDir); err != nil || u.UsedBytes < 8<<20 {
		t.Errorf("%d bytes are used, %v", u.UsedBytes, err)
	}
}
