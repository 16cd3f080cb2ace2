package engine

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/raftstore/engine/directlog"
)

// FlushOrCompact flushes the memtable and, if compact is true, compacts everything.
func FlushOrCompact(e Engine, compact bool) error {
	p, ok := e.(*pebbleEngine)
	if !ok {
		return nil
	}
	if err := p.db.Flush(); err != nil || !compact {
		return err
	}
	start, end := []byte{keys.Sentinel}, []byte{0xff, keys.Sentinel} // all engine keys
	return p.db.Compact(context.Background(), start, end, false)
}

// PebbleMetrics returns Pebble's own statistics.
func PebbleMetrics(e Engine) *pebble.Metrics { return e.(*pebbleEngine).db.Metrics() }

// RecordSynced updates the file Synced now. Options.RecordInterval must be too long to do so at the same time.
func RecordSynced(e Engine) { e.(*pebbleEngine).synced.record() }

// Scrub verifies the tables now.
func Scrub(e Engine) { e.(*pebbleEngine).scrub(scrubState{}) }

// NewComparer exports newComparer.
var NewComparer = newComparer

// FrozenFS returns fs behind the fence of a failed engine, and a file that was opened before the failure.
func FrozenFS(fs FS, path string) (FS, File, error) {
	fail := &failure{failed: make(chan struct{}), notify: func(error) {}}
	f := &fence{FS: fs, ballast: &ballast{}, fail: fail}
	file, err := f.Create(path, "")
	f.fail.set(errors.New("frozen"))
	return f, file, err
}

// RestoreBallast creates the ballast now, if there is room for it.
func RestoreBallast(e Engine) error { return e.(*pebbleEngine).ballast.restore() }

// CancelFlush reports the error that Pebble reports when an excise cancels a flush.
func CancelFlush(e Engine) { e.(*pebbleEngine).backgroundError(pebble.ErrCancelledCompaction) }

// TornClone is like CrashClone, but keeps some of the unsynced writes.
func TornClone(c *CrashableFS, cfg vfs.CrashCloneCfg) FS {
	c.cloneMu.Lock()
	defer c.cloneMu.Unlock()
	return c.MemFS.CrashClone(cfg)
}

// BlocksOf returns the offsets and lengths of a table's blocks, by their kind.
func BlocksOf(file File) (map[string][]block.Handle, error) {
	r, err := openTable(file)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	l, err := r.Layout()
	if err != nil {
		return nil, err
	}
	blocks := map[string][]block.Handle{"index": l.Index, "top index": {l.TopIndex}, "range deletions": {l.RangeDel},
		"values": l.ValueBlock, "index of values": {l.ValueIndex}, "properties": {l.Properties}, "meta index": {l.MetaIndex},
		"footer": {l.Footer}}
	for _, h := range l.Data {
		blocks["data"] = append(blocks["data"], h.Handle)
	}
	for _, h := range l.Filter {
		blocks["filter"] = append(blocks["filter"], h.Handle)
	}
	return blocks, nil
}

// ImitatedDisk lets engines write their logs through package directlog on any file system.
type ImitatedDisk struct{ writes atomic.Uint64 }

// Writes returns the number of direct writes.
func (d *ImitatedDisk) Writes() uint64 { return d.writes.Load() }

// OpenPebble opens an engine that uses d.
func (d *ImitatedDisk) OpenPebble(dir string, o Options) (Engine, error) {
	o.logDisk = imitatedDevices{d, o.FS}
	return OpenPebble(dir, o)
}

type imitatedDevices struct {
	*ImitatedDisk
	fs FS
}

func (d imitatedDevices) Open(path string) directlog.Device {
	f, err := d.fs.OpenReadWrite(path, "")
	if err != nil {
		return nil
	}
	return imitatedDevice{f, d.ImitatedDisk}
}

type imitatedDevice struct {
	File
	disk *ImitatedDisk
}

func (d imitatedDevice) WriteDurably(p []byte, offset int64) error {
	d.disk.writes.Add(1)
	if _, err := d.WriteAt(p, offset); err != nil {
		return err
	}
	return d.SyncData()
}
