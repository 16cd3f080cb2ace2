// Package faultfs has file systems that fail, hang or fill up. Only tests and builds with the tag chaos use it.
package faultfs

import (
	"fmt"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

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
func InjectFS(fs vfs.FS, rule FaultRule) vfs.FS {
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
func (f *injectFS) ReuseForWrite(oldname, newname string, cat vfs.DiskWriteCategory) (vfs.File, error) {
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
