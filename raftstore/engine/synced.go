package engine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Synced is the name of the file that records how much of the manifest and of the write-ahead logs has been synced.
//
// Pebble takes a bad record in these files for a write that a crash has torn, and drops it and all that follows. The
// record tells damage from such a write (see checkStore). It only states what was once durable, so it stays true if it
// is not updated: after a crash, and after a release that does not know the file has run on the store.
const Synced = "SYNCED"

const (
	// syncedBytes is the size of the file: one sector, so that a power loss does not tear it. It is overwritten in
	// place, so that a store can close on a full disk.
	syncedBytes   = 512
	syncedMagic   = "vipkvsy1"
	extentBytes   = 8 + 8 + 4
	syncedLogsMax = (syncedBytes-len(syncedMagic)-1-4)/extentBytes - 1
)

// extent is the synced beginning of one of Pebble's numbered files.
type extent struct {
	file uint64 // the number in the file's name
	size uint64
	crc  uint32 // CRC-32C of the first size bytes
}

// syncedState is the content of the file Synced.
type syncedState struct {
	manifest extent   // of the current manifest; zero if there is none yet
	logs     []extent // of the newest logs, oldest first; some may be obsolete
}

// encode returns syncedMagic, the number of logs in one byte, the extents, zeros, and a checksum.
func (s syncedState) encode() []byte {
	b := append(make([]byte, 0, syncedBytes), syncedMagic...)
	b = append(b, byte(len(s.logs)))
	for _, x := range append([]extent{s.manifest}, s.logs...) {
		b = binary.BigEndian.AppendUint64(b, x.file)
		b = binary.BigEndian.AppendUint64(b, x.size)
		b = binary.BigEndian.AppendUint32(b, x.crc)
	}
	b = b[:syncedBytes-4]
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli()))
}

// decodeSynced is the inverse of encode. ok is false if b is damaged.
func decodeSynced(b []byte) (s syncedState, ok bool) {
	if len(b) != syncedBytes || string(b[:len(syncedMagic)]) != syncedMagic ||
		binary.BigEndian.Uint32(b[syncedBytes-4:]) != crc32.Checksum(b[:syncedBytes-4], castagnoli()) {
		return s, false
	}
	logs, b := int(b[len(syncedMagic)]), b[len(syncedMagic)+1:]
	if logs > syncedLogsMax {
		return s, false
	}
	var all []extent
	for x := range slices.Chunk(b[:(1+logs)*extentBytes], extentBytes) {
		all = append(all, extent{binary.BigEndian.Uint64(x), binary.BigEndian.Uint64(x[8:]), binary.BigEndian.Uint32(x[16:])})
	}
	return syncedState{manifest: all[0], logs: all[1:]}, true
}

// readSynced returns the state in the file Synced. It returns the zero state if the file is missing, empty or damaged:
// the store's data does not depend on it.
func (e *pebbleEngine) readSynced() (syncedState, error) {
	b, err := readStart(e.opts.FS, e.opts.FS.PathJoin(e.dir, Synced), syncedBytes)
	if errors.Is(err, os.ErrNotExist) {
		return syncedState{}, nil
	}
	s, ok := decodeSynced(b)
	if _, unreadable := errors.AsType[*UnreadableError](err); unreadable || err == nil && !ok && len(b) > 0 {
		s, err = syncedState{}, nil
		e.opts.Logger.Warn("a file without data is damaged and will be written anew; this start checks the store "+
			"less strictly", "file", Synced)
	}
	return s, err
}

// readStart returns the first n bytes of a file, or all of a shorter one.
func readStart(fs FS, path string, n int64) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, n))
	return b, errors.Join(err, f.Close())
}

// fileKind is a kind of Pebble's numbered files, described by the text around the number in their names.
type fileKind struct{ prefix, suffix string }

func logKind() fileKind      { return fileKind{suffix: ".log"} }
func tableKind() fileKind    { return fileKind{suffix: ".sst"} }
func manifestKind() fileKind { return fileKind{prefix: "MANIFEST-"} }
func optionsKind() fileKind  { return fileKind{prefix: "OPTIONS-"} }

func (k fileKind) name(number uint64) string {
	return fmt.Sprintf("%s%06d%s", k.prefix, number, k.suffix)
}

// number returns the number in name, or 0 if name is not of this kind.
func (k fileKind) number(name string) uint64 {
	digits, hasPrefix := strings.CutPrefix(name, k.prefix)
	digits, hasSuffix := strings.CutSuffix(digits, k.suffix)
	n, err := strconv.ParseUint(digits, 10, 64)
	if !hasPrefix || !hasSuffix || err != nil {
		return 0
	}
	return n
}

// syncRecorder wraps the fence, watches Pebble's writes to manifests and logs, and keeps the file Synced. The fence
// hides errors from it, but then also discards its writes, so the file never names bytes that did not reach the disk.
type syncRecorder struct {
	vfs.FS
	dir string

	// These are used by start, then by run, then by stop.
	file    File
	written string // the content of file

	loop sync.WaitGroup // the goroutine of run

	mu    sync.Mutex // never held across I/O
	state syncedState
	// nextManifest is the extent of a new manifest. It is not recorded before Pebble has durably switched to it.
	nextManifest extent
}

func (r *syncRecorder) Unwrap() vfs.FS { return r.FS }

func (r *syncRecorder) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	f, err := r.FS.Create(name, c)
	if err == nil && manifestKind().number(r.PathBase(name)) != 0 {
		// Pebble syncs the directory only after it has created the marker that names this file. If a crash kept the
		// marker alone, the store would look damaged.
		if err := syncDir(r.FS, r.dir); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return r.watch(name, f), err
}

func (r *syncRecorder) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (File, error) {
	f, err := r.FS.ReuseForWrite(oldname, newname, c)
	return r.watch(newname, f), err
}

// watch wraps f if it is a log or a manifest.
func (r *syncRecorder) watch(path string, f File) File {
	if f == nil {
		return nil
	}
	if n := logKind().number(r.PathBase(path)); n != 0 {
		return &watchedFile{File: f, written: extent{file: n}, synced: r.logSynced}
	}
	if n := manifestKind().number(r.PathBase(path)); n != 0 {
		return &watchedFile{File: f, written: extent{file: n}, synced: r.manifestSynced}
	}
	return f
}

// logSynced notes a sync of a log. Pebble makes the name of a log durable before it writes to it, and closes a log
// before it creates the next.
func (r *syncRecorder) logSynced(x extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	logs := r.state.logs
	if n := len(logs); n > 0 && logs[n-1].file == x.file {
		logs[n-1] = x
		return
	}
	r.state.logs = append(logs[max(0, len(logs)+1-syncedLogsMax):], x)
}

func (r *syncRecorder) manifestSynced(x extent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case x.file == r.state.manifest.file:
		r.state.manifest = x
	case x.file > r.state.manifest.file:
		r.nextManifest = x
	}
}

// manifestCreated notes that Pebble has switched to a new manifest.
func (r *syncRecorder) manifestCreated(i pebble.ManifestCreateInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i.Err == nil {
		r.state.manifest = r.nextManifest
	}
}

func (r *syncRecorder) knowsManifest() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.manifest.file != 0
}

// start opens the file and records the state. Pebble must be open: until it has flushed the logs of the previous run,
// the previous record must stay.
func (r *syncRecorder) start() (err error) {
	if r.file, err = r.OpenReadWrite(r.PathJoin(r.dir, Synced), vfs.WriteCategoryUnspecified); err != nil {
		return err
	}
	r.record()
	return syncDir(r.FS, r.dir)
}

// run records the state at every interval, until closing or failed is closed. Commits do not wait for it.
func (r *syncRecorder) run(interval time.Duration, closing, failed <-chan struct{}) {
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-closing:
			return
		case <-failed:
			return
		case <-t.C:
			r.record()
		}
	}
}

// record makes the state durable, if it has changed.
func (r *syncRecorder) record() {
	r.mu.Lock()
	b := r.state.encode()
	r.mu.Unlock()
	if string(b) != r.written {
		r.written = string(b)
		_, _ = r.file.WriteAt(b, 0) // the fence makes an error the engine's failure
		_ = r.file.SyncData()
	}
}

// stop records the final state. Pebble must be closed.
func (r *syncRecorder) stop() error {
	r.loop.Wait()
	if r.file == nil {
		return nil
	}
	r.record()
	return r.file.Close()
}

// watchedFile reports its extent after each sync. Pebble writes and syncs such a file from one goroutine at a time.
type watchedFile struct {
	File
	written extent
	synced  func(extent)
}

func (f *watchedFile) Write(p []byte) (int, error) {
	f.written.size += uint64(len(p))
	f.written.crc = crc32.Update(f.written.crc, castagnoli(), p) // first, because Write may modify p
	return f.File.Write(p)
}

func (f *watchedFile) Sync() error     { return f.report(f.File.Sync()) }
func (f *watchedFile) SyncData() error { return f.report(f.File.SyncData()) }

func (f *watchedFile) report(syncErr error) error {
	if syncErr == nil {
		f.synced(f.written)
	}
	return syncErr
}
