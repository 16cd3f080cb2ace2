package engine

import (
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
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
