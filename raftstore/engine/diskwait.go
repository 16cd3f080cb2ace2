package engine

import (
	"context"
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/petermattis/goid"

	"github.com/vipkv/vipkv/proto/storage"
)

// This file tells the user of a view when it waits for the disk (storage.DiskView, ADR 0098). Pebble has no read that
// stays in memory, and passes no context to a file. But it reads on the caller's goroutine, which identifies the view.

const watchShards = 32

// watches has the view that each goroutine has last called Watch on. The zero value is ready to use.
type watches [watchShards]struct {
	sync.Mutex
	byGoroutine map[int64]*watch
	_           [48]byte // fills the cache line
}

// watch is the part of a view that its goroutine finds in watches. Only that goroutine uses it.
type watch struct {
	waiter    storage.DiskWaiter // nil before Watch, and after a read has failed
	goroutine int64              // 0 unless the watch is registered
	outer     *watch             // the goroutine's previous watch
	paused    bool               // waiter.Resume is due
	waits     uint32             // calls of waiter.Pause
}

// swap sets a goroutine's watch, and returns the previous one. Either may be nil.
func (ws *watches) swap(goroutine int64, w *watch) (old *watch) {
	s := &ws[goroutine%watchShards]
	s.Lock()
	defer s.Unlock()
	if s.byGoroutine == nil {
		s.byGoroutine = map[int64]*watch{}
	}
	if old = s.byGoroutine[goroutine]; w == nil {
		delete(s.byGoroutine, goroutine)
	} else {
		s.byGoroutine[goroutine] = w
	}
	return old
}

// own returns the watch of the calling goroutine, or nil if nobody needs to be told of a wait.
func (ws *watches) own() *watch {
	goroutine := goid.Get()
	s := &ws[goroutine%watchShards]
	s.Lock()
	defer s.Unlock()
	if w := s.byGoroutine[goroutine]; w != nil && w.waiter != nil && !w.paused {
		return w
	}
	return nil
}

// pause announces a wait. w may be nil.
func (w *watch) pause() {
	if w != nil {
		w.paused = true
		w.waits++
		w.waiter.Pause()
		runtime.Gosched() // a system call keeps its processor for a while, so let those run first whom Pause has woken
	}
}

// endRead follows each read of the view. Resume must wait until now: inside Pebble, other goroutines may be waiting
// for the block or the table that this one loads.
func (w *watch) endRead(err error) {
	if w.paused {
		w.paused = false
		w.waiter.Resume()
	}
	if err != nil {
		w.waiter = nil
	}
}

var _ storage.DiskView = (*pebbleView)(nil)

// Watch implements storage.DiskView.
func (v *pebbleView) Watch(waiter storage.DiskWaiter) {
	v.watch.waiter, v.watch.goroutine = waiter, goid.Get()
	v.watch.outer = v.e.watches.swap(v.watch.goroutine, &v.watch)
}

func (v *pebbleView) unwatch() {
	if v.watch.goroutine != 0 {
		v.e.watches.swap(v.watch.goroutine, v.watch.outer)
		if v.watch.waits > 0 {
			v.e.diskWaits.Add(uint64(v.watch.waits))
		}
		v.watch = watch{}
	}
}

// watchContext is the context of the views' iterators. Pebble calls Done before it waits for a block that another
// goroutine is reading.
type watchContext struct {
	context.Context
	watches *watches
}

func (c *watchContext) Done() <-chan struct{} {
	c.watches.own().pause()
	return nil
}

// pausingFS announces the reads that wait for the disk.
type pausingFS struct {
	FS
	watches *watches
}

func (fs pausingFS) Unwrap() vfs.FS { return fs.FS }

func (fs pausingFS) Open(name string, opts ...vfs.OpenOption) (File, error) {
	fs.watches.own().pause()
	f, err := fs.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	fd := vfs.InvalidFd
	if fs.FS == vfs.Default { // any other file system must see all reads
		fd = f.Fd()
	}
	return &pausingFile{f, fs.watches, fd}, nil
}

type pausingFile struct {
	File
	watches *watches
	fd      uintptr // for readCached, or vfs.InvalidFd
}

// ReadAt announces a wait, unless it finds all bytes in the page cache.
func (f *pausingFile) ReadAt(p []byte, off int64) (int, error) {
	w, cached := f.watches.own(), 0
	if w != nil && f.fd != vfs.InvalidFd {
		if cached = readCached(f.fd, p, off); cached == len(p) {
			return cached, nil
		}
	}
	w.pause()
	n, err := f.File.ReadAt(p[cached:], off+int64(cached))
	return cached + n, err
}
