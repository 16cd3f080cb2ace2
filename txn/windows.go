package txn

import (
	"container/list"
	"sync"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/mvcc"
	"github.com/vipkv/vipkv/txn/rowcache"
	"github.com/vipkv/vipkv/txn/slab"
)

// evictionCandidates is how many windows a full cache compares, to evict one of the tenant that has the most.
const evictionCandidates = 8

// windows is a cache of mvcc.Window values, which hold the recent ids of a stream or a frequently written key. It keeps
// the many small windows flat, and the few others as they are, in an LRU list. A window checks for itself whether it is
// current, so an outdated copy does no harm.
//
// Only one evaluation uses a window at a time, because the evaluation must hold the latch on the stream or key.
type windows struct {
	small        *slab.Cache
	bytesMax     int64         // of the list
	spare        sync.Pool     // of empty *mvcc.Window
	buffers      sync.Pool     // of *[]byte
	hits, misses atomic.Uint64 // of streams

	mu     sync.Mutex
	byName map[string]*list.Element
	byUse  list.List // of *cachedWindow, the most recently used first
	bytes  int64
	shares slab.Shares
}

func newWindows(small slab.Config, bytesMax int64) *windows {
	w := &windows{small: slab.New(small), bytesMax: bytesMax, byName: map[string]*list.Element{}}
	w.shares.Weight = small.Weight
	w.spare.New = func() any { return new(mvcc.Window) }
	w.buffers.New = func() any { return new([]byte) }
	return w
}

type cachedWindow struct {
	name   string
	tenant proto.TenantID
	window *mvcc.Window
	bytes  int64
}

// take returns a window for one evaluation, which must put it back. name is a stream's prefix or a replicated plain key.
// For a stream without a cached window it returns an empty window. For an empty name or a plain key without a window it
// returns nil: most keys are rarely written and need no window.
func (w *windows) take(name []byte) *mvcc.Window {
	if len(name) == 0 {
		return nil
	}
	window := w.takeLarge(name)
	if _, space, _, _ := keys.ParseReplicated(name); space == keys.SpacePlain {
		return window
	}
	found := window != nil
	if !found {
		window = w.spare.Get().(*mvcc.Window)
		flat := w.buffers.Get().(*[]byte)
		defer w.buffers.Put(flat)
		if *flat, found = w.small.Get((*flat)[:0], name); found {
			window.Restore(*flat)
		}
	}
	if found {
		w.hits.Add(1)
	} else {
		w.misses.Add(1)
	}
	return window
}

// takeLarge removes a window from the list and returns it, or nil.
func (w *windows) takeLarge(name []byte) *mvcc.Window {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.byName[string(name)]; e != nil {
		return w.removeLocked(e).window
	}
	return nil
}

// takeAll is take for several names.
func (w *windows) takeAll(names []string) map[string]*mvcc.Window {
	all := make(map[string]*mvcc.Window, len(names))
	for _, name := range names {
		all[name] = w.take([]byte(name))
	}
	return all
}

// put puts a window back, unless it is empty or has no name. If the cache is full, it evicts other windows. The caller
// must not use the window afterwards.
func (w *windows) put(name []byte, window *mvcc.Window) {
	if len(name) == 0 || window == nil {
		return
	}
	if !window.Empty() && !w.putSmall(name, window) {
		w.putLarge(string(name), window)
	} else if window.Bytes() <= spareBytesMax {
		window.Reset()
		w.spare.Put(window)
	}
}

// spareBytesMax bounds the memory of a window that is kept for reuse.
const spareBytesMax = 8 << 10

// putSmall stores a flat copy of a window. It returns false if the window is too large for that.
func (w *windows) putSmall(name []byte, window *mvcc.Window) (ok bool) {
	flat := w.buffers.Get().(*[]byte)
	defer w.buffers.Put(flat)
	if *flat, ok = window.Flatten((*flat)[:0]); ok {
		w.small.Put(name, *flat)
	}
	return ok
}

func (w *windows) putLarge(name string, window *mvcc.Window) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.byName[name]; e != nil { // during a split, two lanes may each have built a window
		w.removeLocked(e)
	}
	if fault.Buggify("evict-window") {
		return
	}
	tenant, _, _, _ := keys.ParseReplicated([]byte(name))
	k := &cachedWindow{name, tenant, window, window.Bytes() + int64(len(name))}
	w.byName[name] = w.byUse.PushFront(k)
	w.shares.Add(tenant, int(k.bytes))
	for w.bytes += k.bytes; w.bytes > w.bytesMax && w.byUse.Len() > 1; {
		w.removeLocked(w.victimLocked(k))
	}
}

// victimLocked chooses the window to evict for the newest one: the least recently used one whose tenant has at least as
// much of the cache as the tenant of newest. It spares only a few windows, which then count as recently used.
func (w *windows) victimLocked(newest *cachedWindow) *list.Element {
	own := w.shares.Of(newest.tenant)
	for range evictionCandidates {
		oldest := w.byUse.Back()
		if w.shares.Of(oldest.Value.(*cachedWindow).tenant) >= own {
			break
		}
		w.byUse.MoveAfter(oldest, w.byUse.Front())
	}
	return w.byUse.Back()
}

func (w *windows) removeLocked(e *list.Element) *cachedWindow {
	k := w.byUse.Remove(e).(*cachedWindow)
	delete(w.byName, k.name)
	w.bytes -= k.bytes
	w.shares.Add(k.tenant, -int(k.bytes))
	return k
}

// WindowStats returns the statistics of the caches of recent ids.
func (e *Executor) WindowStats() rowcache.Stats {
	w := e.windows
	w.mu.Lock()
	defer w.mu.Unlock()
	return rowcache.Stats{Hits: w.hits.Load(), Misses: w.misses.Load(), Bytes: w.small.Bytes() + w.bytes}
}
