package engine

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// obsoleteWaitMax bounds the wait for obsolete tables, which stay while a reader uses them.
	obsoleteWaitMax = time.Minute
	obsoletePoll    = 50 * time.Millisecond
	// rotationsMax is twice the number of rotations that pass the current log and those that Pebble keeps for reuse.
	rotationsMax = 2 * (memTablesMax + 2)
)

// freshLogsFS replaces old write-ahead logs when Pebble wants to reuse them. A reused file keeps its former rows until they are
// overwritten, which may be never.
type freshLogsFS struct {
	vfs.FS
	lastPurged *atomic.Uint64 // the logs up to this number may hold purged rows
}

func (f freshLogsFS) Unwrap() vfs.FS { return f.FS }

func (f freshLogsFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (File, error) {
	if logKind().number(f.PathBase(oldname)) > f.lastPurged.Load() {
		return f.FS.ReuseForWrite(oldname, newname, c)
	}
	file, err := f.Create(newname, c) // first, so that the call can be repeated if the disk is full
	if err == nil {
		if err = f.Remove(oldname); err != nil {
			_ = file.Close() // it is empty
			return nil, err
		}
	}
	return file, err
}

// removeOldFiles returns when the present write-ahead logs, and the tables that are obsolete now, have been removed.
func (e *pebbleEngine) removeOldFiles(ctx context.Context) error {
	old, err := e.opts.FS.List(e.dir)
	if err != nil {
		return err
	}
	isLog := func(name string) bool { return logKind().number(name) != 0 }
	for _, name := range old {
		n := logKind().number(name)
		for last := e.lastPurgedLog.Load(); n > last && !e.lastPurgedLog.CompareAndSwap(last, n); {
			last = e.lastPurgedLog.Load()
		}
	}
	for began, rotations := time.Now(), 0; ; {
		names, err := e.opts.FS.List(e.dir)
		if err != nil {
			return err
		}
		slices.Sort(names)
		live := e.tableFiles() // the output of a running compaction counts as old until it is live
		old = slices.DeleteFunc(old, func(name string) bool {
			table := tableKind().number(name)
			_, exists := slices.BinarySearch(names, name)
			_, isLive := live[table]
			return !exists || !isLog(name) && (table == 0 || isLive)
		})
		switch {
		case len(old) == 0:
			return syncDir(e.opts.FS, e.dir) // or a crash could bring the files back
		case ctx.Err() != nil:
			return ctx.Err()
		case e.closed.Load():
			return ErrClosed
		case e.fail.get() != nil:
			return e.fail.get()
		case time.Since(began) > obsoleteWaitMax:
			return fmt.Errorf("%d old files, such as %s, are still in use after %v", len(old), old[0], obsoleteWaitMax)
		case rotations < rotationsMax && slices.ContainsFunc(old, isLog):
			rotations++
			if err := e.db.Flush(); err != nil { // begins a new log
				return err
			}
		default:
			sleepUnlessClosing(obsoletePoll, e.fail.failed)
		}
	}
}
