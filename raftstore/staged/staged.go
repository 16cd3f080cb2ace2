// Package staged keeps the directory of a store's staged tables: files with rows that a log entry names instead of carrying them.
// It knows their names and their room on the disk. Package raftstore writes and ingests them, and decides when they go (ADR 0099).
package staged

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	// tablesMax bounds the tables of a store whose replicas lag.
	tablesMax = 1024

	nameFormat = "r%d-t%d-v%d-c%d-i%d-%x.sst"
)

// Name returns the name of a table's file.
func Name(t *internalpb.StagedTable) string {
	return fmt.Sprintf(nameFormat, t.RangeId, t.Term, t.EpochVersion, t.EpochConf, t.AppliedIndex, t.Id)
}

// parseName is the inverse of Name.
func parseName(name string) (t *internalpb.StagedTable, ok bool) {
	t = new(internalpb.StagedTable)
	_, err := fmt.Sscanf(name, nameFormat, &t.RangeId, &t.Term, &t.EpochVersion, &t.EpochConf, &t.AppliedIndex, &t.Id)
	return t, err == nil && Name(t) == name
}

// Dir is the directory, which the first table creates. It is safe for concurrent use.
type Dir struct {
	fs      engine.FS
	path    string
	added   chan struct{} // capacity 1
	durable atomic.Bool   // the directory's own entry is synced
	writing atomic.Int64  // the bytes that Reserve has granted

	mu     sync.Mutex
	tables map[string]*internalpb.StagedTable // by name
}

// Open finds the tables in a directory. It ignores other files.
func Open(fs engine.FS, path string) (*Dir, error) {
	d := &Dir{fs: fs, path: path, added: make(chan struct{}, 1), tables: map[string]*internalpb.StagedTable{}}
	names, err := fs.List(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list the staged tables: %w", err)
	}
	for _, name := range names {
		if t, ok := parseName(name); ok {
			d.Track(t)
		}
	}
	return d, nil
}

// Path returns the path of a table's file.
func (d *Dir) Path(t *internalpb.StagedTable) string { return d.fs.PathJoin(d.path, Name(t)) }

// Reserve grants the room for a table, if keepFree bytes remain beside all that are being written. The caller calls release once
// the table is written or given up.
func (d *Dir) Reserve(bytes int64, keepFree uint64) (release func(), err error) {
	if len(d.Tables()) >= tablesMax {
		return nil, errors.New("too many tables wait for their entries")
	}
	writing, release := d.writing.Add(bytes), func() { d.writing.Add(-bytes) }
	usage, err := d.fs.GetDiskUsage(d.fs.PathDir(d.path)) // an in-memory file system does not report its usage
	if err == nil && usage.AvailBytes < keepFree+uint64(writing) {
		release()
		return nil, errors.New("too little free disk space")
	}
	return release, nil
}

// Add moves a synced file into the directory, durably.
func (d *Dir) Add(t *internalpb.StagedTable, file string) error {
	if !d.durable.Load() {
		if err := errors.Join(d.fs.MkdirAll(d.path, 0o700), engine.SyncDir(d.fs, d.fs.PathDir(d.path))); err != nil {
			return err
		}
		d.durable.Store(true)
	}
	if err := d.fs.Rename(file, d.Path(t)); err != nil {
		return err
	}
	defer d.Track(t)
	return engine.SyncDir(d.fs, d.path)
}

// Track lists a table until Remove, even if it has no file here.
func (d *Dir) Track(t *internalpb.StagedTable) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tables[Name(t)] = t
	wait.Signal(d.added)
}

// Added returns a channel that gets a signal when a table is listed.
func (d *Dir) Added() <-chan struct{} { return d.added }

// Tables lists the tables, in no order.
func (d *Dir) Tables() []*internalpb.StagedTable {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Values(d.tables))
}

// Remove removes a table. A crash may bring it back.
func (d *Dir) Remove(t *internalpb.StagedTable) error {
	if err := d.fs.Remove(d.Path(t)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.tables, Name(t))
	return nil
}
