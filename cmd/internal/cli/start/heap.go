package start

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"github.com/vipkv/vipkv/txn/fair"
)

// ConfigureBufferPool adds size classes to gRPC's buffer pool. The default pool has no size between 32 KiB and 1 MiB,
// so it zeroes a whole 1 MiB buffer for each message above 32 KiB. Call ConfigureBufferPool before any other use of
// gRPC.
func ConfigureBufferPool() {
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(
		256, 2<<10, 4<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20))
}

// The bounds of heapHeadroom.
const (
	heapHeadroomMin = 24 << 20
	heapHeadroomMax = 256 << 20
)

// guardedHeadroomMin replaces heapHeadroomMin as the base of guardedGCPercent, so that quiet tenants do not pay for a small cache.
const guardedHeadroomMin = 48 << 20

// heapHeadroom returns how much the heap may grow between two collections if there is little memory to scan. A heap
// with a smaller live size may only double. The setting cache-bytes says how much memory the node may spend on speed.
func heapHeadroom(cacheBytes int64) uint64 {
	return uint64(min(max(cacheBytes, heapHeadroomMin), heapHeadroomMax))
}

// softMemoryLimit returns the size near which Go collects garbage and returns memory sooner, for a process that may use the
// given memory (0: unknown). Without it, garbage could get a node killed whose live data fits. The rest is for the binary, the
// kernel's buffers and dirty pages.
func softMemoryLimit(memory uint64) int64 {
	if memory == 0 {
		return math.MaxInt64
	}
	return int64(min(memory, math.MaxInt64) / 8 * 7)
}

// heapPlan has what tuneGC needs to know.
type heapPlan struct {
	headroom, memory uint64 // memory is 0 if it is unknown
	scheduler        atomic.Pointer[fair.Scheduler]
	stop             <-chan struct{} // closed when the node stops
	following        atomic.Bool     // a goroutine runs followProtection
}

// tuneGC adjusts Go's garbage collector now and after each collection.
//
// By default, Go starts a collection when the heap has grown by its live size. Most of a node's heap is caches and
// memtables, which have no pointers and so are not scanned. Collecting more often is therefore cheap, and saves memory.
// With tuneGC, a collection starts when the heap has grown by the size of the memory that must be scanned, or by
// headroom if that is more.
func tuneGC(p *heapPlan) {
	p.apply()
	// This object is garbage at once. When the next collection frees it, its cleanup function runs tuneGC again.
	runtime.AddCleanup(new([64]byte), tuneGC, p)
}

// apply sets GOGC. A raised value would last until the next collection, so a moment of protection would cost all of its memory.
// It is therefore withdrawn when the protection ends.
func (p *heapPlan) apply() {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(heap)
	s := p.scheduler.Load()
	guarding := s != nil && s.Guarding()
	debug.SetGCPercent(p.percent(heap[0].Value.Uint64(), heap[1].Value.Uint64(), guarding))
	if guarding && p.following.CompareAndSwap(false, true) {
		go func() {
			followProtection(p.stop, s.Guarding, p.apply)
			p.following.Store(false)
		}()
	}
}

// followProtection calls changed when a protection has ended for half a second, and when it begins again. A shorter gap is not worth a
// collection. It returns after two minutes without protection.
func followProtection(stop <-chan struct{}, lasts func() bool, changed func()) {
	const interval, gapChecks, lastCheck = 100 * time.Millisecond, 5, 1200
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for ended := 0; ended < lastCheck; {
		select {
		case <-ticker.C:
		case <-stop:
			return
		}
		before := ended >= gapChecks
		if ended++; lasts() {
			ended = 0
		}
		if before != (ended >= gapChecks) {
			changed()
		}
	}
}

// percent returns the GOGC value until the next collection.
func (p *heapPlan) percent(live, scanned uint64, guarding bool) int {
	if guarding {
		return guardedGCPercent(gcPercent(live, scanned, max(p.headroom, guardedHeadroomMin)), live, p.memory)
	}
	return gcPercent(live, scanned, p.headroom)
}

// guardedGCPercent raises a GOGC value while quiet tenants have the right of way. A collection gives way to nobody, so it should
// meet fewer than one call in a hundred. The heap may grow five times as far, but by at most an eighth of the node's memory, and
// to at most half of it.
func guardedGCPercent(percent int, live, memory uint64) int {
	spare := min(memory/8, memory/2-min(live, memory/2))
	return max(percent, int(min(5*uint64(percent), 100*spare/max(1, live))))
}

// gcPercent returns the GOGC value for a heap, given its live size and the size of the memory that a collection must
// scan for pointers, both in bytes. The result is between 10 and 100.
func gcPercent(live, scanned, headroom uint64) int {
	return int(min(100, max(10, 100*max(headroom, scanned)/max(1, live))))
}
