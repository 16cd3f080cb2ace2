package engine_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/engine/enginetest"
	"github.com/vipkv/vipkv/raftstore/engine/faultfs"
)

// image is the content of a store's directory, by file name.
type image map[string][]byte

func imageOf(t *testing.T, fs engine.FS) image {
	t.Helper()
	names, err := fs.List(storeDir)
	must(t, err)
	files := image{}
	for _, n := range names {
		if n != "LOCK" {
			files[n] = readFile(t, fs, fs.PathJoin(storeDir, n))
		}
	}
	return files
}

func (files image) disk(t *testing.T) engine.FS {
	t.Helper()
	fs := engine.MemFS()
	must(t, fs.MkdirAll(storeDir, 0o755))
	for n, data := range files {
		must(t, engine.WriteFile(fs, fs.PathJoin(storeDir, n), data))
	}
	return fs
}

// with returns a copy in which a file has other content. nil removes the file.
func (files image) with(name string, data []byte) image {
	files = maps.Clone(files)
	if files[name] = data; data == nil {
		delete(files, name)
	}
	return files
}

// newest returns the greatest name that contains part.
func (files image) newest(part string) (name string) {
	for n := range files {
		if strings.Contains(n, part) {
			name = max(name, n)
		}
	}
	return name
}

func flip(data []byte, at, bit int) []byte {
	data = bytes.Clone(data)
	data[at] ^= 1 << bit
	return data
}

func smallStore(fs engine.FS) engine.Options {
	return engine.Options{FS: fs, MemTableBytes: 256 << 10, CacheBytes: 1 << 20, RecordInterval: time.Hour}
}

// usedStore runs a random history of writes, range snapshots, flushes, compactions and restarts. It returns the data,
// and the directory after a crash and after a clean stop.
func usedStore(t *testing.T, open opener, r *rand.Rand) (want enginetest.Model, crashed, stopped image) {
	disk := engine.NewCrashableMemFS()
	e, err := open(storeDir, smallStore(disk))
	must(t, err)
	for step := range 20 + r.IntN(30) {
		switch r.IntN(16) {
		case 0:
			must(t, e.Close())
			e, err = open(storeDir, smallStore(disk))
			must(t, err)
		case 1, 2:
			must(t, engine.FlushOrCompact(e, r.IntN(3) == 0))
		}
		b, _, err := story(disk, e, step)
		must(t, err)
		var own storage.Batch // no later step hides the loss of this one
		own.Set(keys.Version(numberedKey(step), 7), fmt.Append(nil, r.Uint64()))
		must(t, e.Commit(&own, true))
		want = want.Apply(b).Apply(&own)
	}
	for { // a flush or compaction may still run
		engine.RecordSynced(e)
		before := imageOf(t, disk.CrashClone())
		engine.RecordSynced(e)
		if crashed = imageOf(t, disk.CrashClone()); maps.EqualFunc(before, crashed, bytes.Equal) {
			break
		}
	}
	must(t, e.Close())
	return want, crashed, imageOf(t, disk)
}

// wholeOrRefused opens a store and reads all of it. It returns an error unless the store has exactly the wanted data,
// or is refused as corrupt, or fails as corrupt while it is read.
func wholeOrRefused(t *testing.T, files image, want enginetest.Model) (refused bool, _ error) {
	fs := files.disk(t)
	e, err := engine.OpenPebble(storeDir, smallStore(fs))
	switch {
	case errors.Is(err, engine.ErrFailed) && errors.Is(err, engine.ErrCorrupt):
		return true, nil // a job that Pebble starts at once has read the damaged block of a table
	case errors.Is(err, engine.ErrCorrupt):
		after := imageOf(t, fs)
		for name, data := range files {
			// These are leftovers of a crash.
			temporary := strings.HasPrefix(name, "marker.") || strings.HasPrefix(name, "local-")
			if now, ok := after[name]; !temporary && (!ok || !bytes.Equal(now, data)) {
				return true, fmt.Errorf("%s was changed before the store was refused: %w", name, err)
			}
		}
		return true, nil
	case err != nil:
		return true, err
	}
	diff, readErr := want.Diff(e)
	closeErr := e.Close()
	switch {
	case readErr == nil && diff != "":
		return false, errors.New(diff)
	case readErr == nil && closeErr == nil:
		return false, nil
	case !errors.Is(closeErr, engine.ErrCorrupt) || readErr != nil && !errors.Is(readErr, engine.ErrCorrupt):
		return true, fmt.Errorf("read: %v; close: %v", readErr, closeErr)
	}
	return true, nil
}

// damages returns some ways in which a file is missing, shortened or changed, by their descriptions.
func damages(r *rand.Rand, data []byte) map[string][]byte {
	all := map[string][]byte{"missing": nil}
	if len(data) == 0 {
		return all
	}
	all["empty"] = []byte{}
	for _, within := range []int{len(data), 300, 60} { // the ends have footers and the latest records
		at, bit := len(data)-1-r.IntN(min(within, len(data))), r.IntN(8)
		all[fmt.Sprintf("cut at %d", at)] = data[:at]
		all[fmt.Sprintf("bit %d flipped at %d", bit, at)] = flip(data, at, bit)
		all[fmt.Sprintf("zeros from %d", at)] = append(bytes.Clone(data[:at]), make([]byte, len(data)-at)...)
	}
	return all
}

// Whichever file is damaged, after a clean stop or a crash, the store has all its data or reports ErrCorrupt.
func TestDamagedStoreIsWholeOrRefused(t *testing.T) { withEachLog(t, damagedStoreIsWholeOrRefused) }

func damagedStoreIsWholeOrRefused(t *testing.T, open opener) {
	seeds := uint64(8)
	// Each abandoned recovery keeps retrying its flush until the process ends, which slows all later tests.
	if testing.Short() || strings.HasSuffix(t.Name(), "/direct") {
		seeds = 2
	}
	for seed := range seeds {
		r := rand.New(rand.NewPCG(seed, 0))
		want, crashed, stopped := usedStore(t, open, r)
		for i, files := range []image{crashed, stopped} {
			end := []string{"crash", "stop"}[i]
			if refused, err := wholeOrRefused(t, files, want); refused || err != nil {
				t.Fatalf("seed %d, %s, no damage: refused %v, %v", seed, end, refused, err)
			}
			for _, name := range slices.Sorted(maps.Keys(files)) {
				for how, data := range damages(r, files[name]) {
					_, err := wholeOrRefused(t, files.with(name, data), want)
					if name == engine.Marker && errors.Is(err, engine.ErrNewerFormat) {
						continue // the digit of the format has grown
					}
					if err != nil {
						t.Errorf("seed %d, %s, %s %s: %v", seed, end, name, how, err)
					}
				}
			}
		}
	}
}

// Each part of a table counts: data, filter, index, properties and footer.
func TestFlipInAnyByteOfATable(t *testing.T) {
	fs := engine.MemFS()
	e, err := engine.OpenPebble(storeDir, smallStore(fs))
	must(t, err)
	var b storage.Batch
	b.Set(keys.Version([]byte("k"), 7), []byte("value"))
	must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, false), e.Close()))
	files := imageOf(t, fs)
	name := files.newest(".sst")
	for at := len(files[name]) - 1; at >= 0; at -= stride() {
		damaged := files.with(name, flip(files[name], at, at%7))
		if _, err := wholeOrRefused(t, damaged, enginetest.Model{}.Apply(&b)); err != nil {
			t.Errorf("byte %d of %d: %v", at, len(files[name]), err)
		}
	}
}

func TestKeyInDamagedBlockDoesNotLookAbsent(t *testing.T) {
	fs := engine.MemFS()
	e, err := engine.OpenPebble(storeDir, smallStore(fs))
	must(t, err)
	var b storage.Batch
	b.Set(keys.Data([]byte("k")), []byte("value"))
	must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, false), e.Close()))
	files := imageOf(t, fs)
	name := files.newest(".sst")
	e, err = engine.OpenPebble(storeDir, smallStore(files.with(name, flip(files[name], 10, 0)).disk(t)))
	must(t, err)
	it, err := e.NewIter(storage.IterOptions{})
	must(t, err)
	if it.SeekPrefixGE(keys.Data([]byte("k"))) || it.SeekGE(keys.Data([]byte("z"))) {
		t.Error("found a key")
	}
	if err := it.Close(); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("the second seek has hidden the error of the first: %v", err)
	}
	if err := e.Close(); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("the engine has not failed: %v", err)
	}
}

// A release that does not keep the file Synced has run last. A manifest that loses the record of a flush is refused all
// the same.
func TestDamagedManifestWithoutRecord(t *testing.T) {
	fs := engine.MemFS()
	var want enginetest.Model
	for run := range 3 {
		e, err := engine.OpenPebble(storeDir, smallStore(fs))
		must(t, err)
		for i := range run * 4 {
			var b storage.Batch
			b.Set(keys.Data(numberedKey(10*run+i)), nil)
			must(t, errors.Join(e.Commit(&b, true), engine.FlushOrCompact(e, false)))
			want = want.Apply(&b)
		}
		must(t, e.Close())
	}
	files := imageOf(t, fs).with(engine.Synced, nil)
	name := files.newest("MANIFEST-0")
	name = name[strings.Index(name, "MANIFEST"):]
	for at := 0; at < len(files[name]); at += 3 * stride() {
		for _, data := range [][]byte{flip(files[name], at, at%8), files[name][:at]} {
			if _, err := wholeOrRefused(t, files.with(name, data), want); err != nil {
				t.Errorf("%d bytes of %d, damaged at %d: %v", len(data), len(files[name]), at, err)
			}
		}
	}
}

// No crash is taken for damage. Power fails at every file operation of several starts and stops, and keeps none, some
// or all of the unsynced writes. The file Synced may also be that of an earlier run, as after a rollback to a release
// that does not keep it.
func TestCrashInStartOrStopIsNoDamage(t *testing.T) { withEachLog(t, crashInStartOrStopIsNoDamage) }

func crashInStartOrStopIsNoDamage(t *testing.T, open opener) {
	disk := engine.NewCrashableMemFS()
	r := rand.New(rand.NewPCG(1, 2))
	var mu sync.Mutex
	var past enginetest.History
	past.Add(nil, true)
	type moment struct {
		disk    engine.FS
		durable int
		record  []byte // the file Synced after an earlier run
	}
	var moments []moment
	records := [][]byte{{}}
	fs := faultfs.InjectFS(disk, faultfs.FaultRule{
		Ops: faultfs.FaultWrite | faultfs.FaultSync | faultfs.FaultCreate | faultfs.FaultRemove | faultfs.FaultRename,
		Active: func() bool {
			mu.Lock()
			defer mu.Unlock()
			clone := engine.TornClone(disk, vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * r.IntN(3), RNG: r})
			moments = append(moments, moment{clone, past.Durable, records[r.IntN(len(records))]})
			return false
		},
	})
	step := 0
	for _, steps := range []int{0, 13, 0, 17} {
		e, err := open(storeDir, smallStore(fs))
		must(t, err)
		for end := step + steps; step < end; step++ {
			b, sync, err := story(fs, e, step)
			must(t, err)
			mu.Lock()
			past.Add(past.Latest().Apply(b), sync)
			mu.Unlock()
			engine.RecordSynced(e)
		}
		must(t, e.Close())
		records = append(records, readFile(t, disk, disk.PathJoin(storeDir, engine.Synced)))
	}
	for i := 0; i < len(moments); i += min(stride(), 3) {
		m := moments[i]
		past := enginetest.History{States: past.States, Durable: m.durable}
		if len(m.record) > 0 {
			if err := survivor(imageOf(t, m.disk).with(engine.Synced, m.record).disk(t), &past); err != nil {
				t.Errorf("crash before operation %d, old record: %v", i, err)
			}
		}
		for start := range 2 {
			if err := survivor(m.disk, &past); err != nil {
				t.Errorf("crash before operation %d, start %d: %v", i, start, err)
			}
		}
	}
}

func TestStopOnFullDiskRecordsAllWrites(t *testing.T) {
	fs := faultfs.NewSmallFS(engine.MemFS(), 16<<20)
	e, err := engine.OpenPebble(storeDir, smallStore(fs))
	must(t, err)
	var b storage.Batch
	b.Set(keys.Data([]byte("k")), make([]byte, 100))
	must(t, errors.Join(e.Commit(&b, true), engine.RestoreBallast(e), fs.Fill(0), e.Close()))
	files := imageOf(t, fs)
	name := files.newest(".log")
	_, err = engine.OpenPebble(storeDir, smallStore(files.with(name, flip(files[name], 50, 0)).disk(t)))
	if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), name) {
		t.Errorf("open with a damaged %s: %v", name, err)
	}
}

// A second after a write, a crash no longer hides its loss.
func TestRunningEngineRecordsItsWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := engine.NewCrashableMemFS()
		e, err := engine.OpenPebble(storeDir, engine.Options{FS: disk})
		must(t, err)
		defer e.Close()
		var b storage.Batch
		b.Set(keys.Data([]byte("k")), make([]byte, 100))
		must(t, e.Commit(&b, true))
		<-time.After(time.Second)
		synctest.Wait()
		files := imageOf(t, disk.CrashClone())
		if refused, err := wholeOrRefused(t, files.with(files.newest(".log"), []byte{}), nil); !refused || err != nil {
			t.Errorf("without its log: refused %v, %v", refused, err)
		}
	})
}
