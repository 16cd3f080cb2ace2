package engine

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// FS is a file system. It is an alias of Pebble's type, so that other packages can use it without importing Pebble.
type FS = vfs.FS

// File is an open file of an FS. Unlike other writers, its Write may modify the slice that it gets.
type File = vfs.File

// DefaultFS returns the operating system's file system.
func DefaultFS() FS { return vfs.Default }

// MemFS returns a new, empty file system in memory.
func MemFS() FS { return vfs.NewMem() }

// WriteFile creates path, writes data and makes both the file and its directory entry durable. An existing file is
// replaced.
func WriteFile(fs FS, path string, data []byte) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(slices.Clone(data)); err == nil { // Write may modify its argument
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	return syncDir(fs, fs.PathDir(path))
}

// CreateFile creates path for writing, for instance for a TableWriter.
func CreateFile(fs FS, path string) (File, error) {
	return fs.Create(path, vfs.WriteCategoryUnspecified)
}

// SyncGradually makes a large file's bytes go to the disk as they are written, because one sync of many megabytes would
// stall those of the log.
func SyncGradually(f File) File {
	return vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: 512 << 10})
}

// CrashableFS is a file system in memory that knows which of its bytes have been synced.
type CrashableFS struct {
	*vfs.MemFS

	// cloneMu keeps CrashClone from running concurrently with Link and ReuseForWrite. Each of these two methods takes
	// an internal read lock of MemFS twice. It would deadlock if CrashClone requested the write lock between the two
	// acquisitions.
	cloneMu sync.Mutex
}

// NewCrashableMemFS returns a new, empty CrashableFS.
func NewCrashableMemFS() *CrashableFS { return &CrashableFS{MemFS: vfs.NewCrashableMem()} }

// Link implements FS.
func (c *CrashableFS) Link(oldname, newname string) error {
	c.cloneMu.Lock()
	defer c.cloneMu.Unlock()
	return c.MemFS.Link(oldname, newname)
}

// ReuseForWrite implements FS.
func (c *CrashableFS) ReuseForWrite(oldname, newname string, cat vfs.DiskWriteCategory) (File, error) {
	c.cloneMu.Lock()
	defer c.cloneMu.Unlock()
	return c.MemFS.ReuseForWrite(oldname, newname, cat)
}

// CrashClone returns the disk as it would be after a power failure now: with the synced bytes and no others.
func (c *CrashableFS) CrashClone() *CrashableFS {
	c.cloneMu.Lock()
	defer c.cloneMu.Unlock()
	return &CrashableFS{MemFS: c.MemFS.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 0})}
}

// FaultOp is a set of kinds of file operations.
type FaultOp uint

// Kinds of file operations.
const (
	FaultWrite  FaultOp = 1 << iota // write, preallocate
	FaultSync                       // sync of a file or directory
	FaultCreate                     // create, reuse, link, mkdir
	FaultOpen                       // open, list, stat
	FaultRead                       // read
	FaultRemove                     // remove
	FaultRename                     // rename
)

// FaultRule selects the operations that InjectFS makes fail. It selects them by counting, not at random, so it is
// deterministic.
type FaultRule struct {
	Ops  FaultOp
	Path string // matches paths that contain it; a rename or link is matched by its old path
	// Skip is the number of matching operations that succeed first.
	Skip int
	// Count is the number of matching operations that fail after the skipped ones. 0 means all of them.
	Count int
	// Active, if not nil, reports whether the rule applies now. While it returns false, operations succeed and are not
	// counted. Active must be safe for concurrent use.
	Active func() bool
	// Err is the error that the operations return, for instance syscall.ENOSPC or syscall.EIO.
	Err error
}

// InjectFS returns a file system over fs in which the operations that match rule fail without effect.
func InjectFS(fs FS, rule FaultRule) FS {
	i := &injector{rule: rule}
	return &injectFS{FS: errorfs.Wrap(fs, i), inj: i}
}

// injectFS extends Pebble's errorfs.FS, which injects no faults into files opened by ReuseForWrite. Pebble recycles its
// write-ahead log files with that method. So without injectFS, no fault would reach the log after its first rotation.
type injectFS struct {
	*errorfs.FS
	inj errorfs.Injector
}

// ReuseForWrite implements FS.
func (f *injectFS) ReuseForWrite(oldname, newname string, cat vfs.DiskWriteCategory) (File, error) {
	file, err := f.FS.ReuseForWrite(oldname, newname, cat)
	if err != nil {
		return nil, err
	}
	return errorfs.WrapFile(file, &pathInjector{Injector: f.inj, path: newname}), nil
}

// pathInjector sets the file's path in each operation, because errorfs.WrapFile leaves the path empty.
type pathInjector struct {
	errorfs.Injector
	path string
}

// MaybeError implements errorfs.Injector.
func (a *pathInjector) MaybeError(op errorfs.Op) error {
	op.Path = a.path
	return a.Injector.MaybeError(op)
}

// injector applies a FaultRule.
type injector struct {
	rule FaultRule // immutable

	mu   sync.Mutex
	seen int // the number of matching operations so far
}

// String implements errorfs.Injector.
func (i *injector) String() string { return fmt.Sprintf("%+v", i.rule) }

// MaybeError implements errorfs.Injector.
func (i *injector) MaybeError(op errorfs.Op) error {
	r := &i.rule
	if faultOp(op.Kind)&r.Ops == 0 || !strings.Contains(op.Path, r.Path) || r.Active != nil && !r.Active() {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.seen++
	if i.seen <= r.Skip || r.Count > 0 && i.seen > r.Skip+r.Count {
		return nil
	}
	return r.Err
}

func faultOp(k errorfs.OpKind) FaultOp {
	switch k {
	case errorfs.OpFileWrite, errorfs.OpFileWriteAt, errorfs.OpFilePreallocate:
		return FaultWrite
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
		return FaultSync
	case errorfs.OpCreate, errorfs.OpReuseForWrite, errorfs.OpLink, errorfs.OpMkdirAll:
		return FaultCreate
	case errorfs.OpOpen, errorfs.OpOpenDir, errorfs.OpList, errorfs.OpStat, errorfs.OpFileStat:
		return FaultOpen
	case errorfs.OpFileRead, errorfs.OpFileReadAt:
		return FaultRead
	case errorfs.OpRemove, errorfs.OpRemoveAll:
		return FaultRemove
	case errorfs.OpRename:
		return FaultRename
	}
	return 0
}

// makeDir creates dir and its missing parents, and syncs their directory entries.
func makeDir(fs FS, dir string) error {
	var parents []string
	for at := dir; ; {
		if _, err := fs.Stat(at); err == nil {
			break
		}
		up := fs.PathDir(at)
		if up == at {
			break
		}
		parents = append(parents, up)
		at = up
	}
	if len(parents) == 0 {
		return nil
	}
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, p := range parents {
		if err := syncDir(fs, p); err != nil {
			return err
		}
	}
	return nil
}

func syncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

// SyncDir makes the entries of a directory durable.
func SyncDir(fs FS, dir string) error { return syncDir(fs, dir) }
