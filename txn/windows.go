package txn

import (
	"container/list"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// windows is an LRU cache of mvcc.Window values, which hold the recent ids of a stream or a frequently written key.
// Only one evaluation uses a window at a time, because the evaluation must hold the latch on the stream or key.
type windows struct {
	bytesMax int64

	mu     sync.Mutex
	byName map[string]*list.Element
	byUse  list.List // of *cachedWindow, the most recently used first
	bytes  int64
	shares cacheShares
}

type cachedWindow struct {
	name   string
	tenant proto.TenantID
	window *mvcc.Window
	bytes  int64
}

// take removes a window from the cache and returns it. name is a stream's prefix or a replicated plain key. For a
// stream without a cached window it returns an empty window. For an empty name or a plain key without a window it
// returns nil: most keys are rarely written and need no window.
func (w *windows) take(name string) *mvcc.Window {
	if name == "" {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if e := w.byName[name]; e != nil {
		return w.removeLocked(e).window
	}
	if _, space, _, _ := keys.ParseReplicated([]byte(name)); space == keys.SpacePlain {
		return nil
	}
	return &mvcc.Window{}
}

// takeAll is take for several names.
func (w *windows) takeAll(names []string) map[string]*mvcc.Window {
	all := make(map[string]*mvcc.Window, len(names))
	for _, name := range names {
		all[name] = w.take(name)
	}
	return all
}

// put puts a window back, unless it is empty or has no name. If the cache is full, it evicts other windows.
func (w *windows) put(name string, window *mvcc.Window) {
	if name == "" || window == nil || window.Bytes() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byName == nil {
		w.byName = make(map[string]*list.Element)
	}
	if e := w.byName[name]; e != nil { // during a split, two lanes may each have built a window
		w.removeLocked(e)
	}
	tenant, _, _, _ := keys.ParseReplicated([]byte(name))
	k := &cachedWindow{name, tenant, window, window.Bytes() + int64(len(name))}
	w.byName[name] = w.byUse.PushFront(k)
	w.shares.add(tenant, int(k.bytes))
	for w.bytes += k.bytes; w.bytes > w.bytesMax && w.byUse.Len() > 1; {
		w.removeLocked(w.victimLocked(k))
	}
}

// victimLocked chooses the window to evict for the newest one: the least recently used one whose tenant has at least as
// much of the cache as the tenant of newest. It spares only a few windows, which then count as recently used.
func (w *windows) victimLocked(newest *cachedWindow) *list.Element {
	own := w.shares.of(newest.tenant)
	for range evictionCandidates {
		oldest := w.byUse.Back()
		if w.shares.of(oldest.Value.(*cachedWindow).tenant) >= own {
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
	w.shares.add(k.tenant, -int(k.bytes))
	return k
}
