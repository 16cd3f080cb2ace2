package main

import (
	"context"
	"os"
	"reflect"
	"runtime"
	"runtime/metrics"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// useHugePages asks Linux to back the Go heap with huge pages, now and whenever the heap has grown. A node accesses its
// memtables and caches at random, so with small pages the node spends about a tenth of its time on address translation
// (ADR 0039).
//
// useHugePages acts only if transparent huge pages are in the mode "madvise", and GODEBUG does not forbid them. It
// ignores errors, because the size of pages affects only speed.
func useHugePages(ctx context.Context) {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	forbidden := strings.Contains(os.Getenv("GODEBUG"), "disablethp=1")
	if strings.Contains(string(mode), "[madvise]") && !forbidden {
		new(hugeHeap).startExtending(ctx)
	}
}

// hugeHeap tracks how much of the heap has been moved to huge pages. The heap grows towards higher addresses.
type hugeHeap struct {
	end         uintptr // the address up to which the heap has been moved
	mappedBytes uint64  // total memory that the Go runtime had mapped at the last call of extend
}

// startExtending runs extend in the background, where its pauses delay no other cleanup function.
func (h *hugeHeap) startExtending(ctx context.Context) {
	if ctx.Err() == nil {
		go h.extend(ctx)
	}
}

// extend moves the new part of the heap to huge pages, and runs again after the next garbage collection. Each part is
// moved only once: the runtime may since have returned some of its pages to the system, and moving the part again would
// allocate those pages again.
func (h *hugeHeap) extend(ctx context.Context) {
	defer runtime.AddCleanup(new([64]byte), h.startExtending, ctx) // as in tuneGC
	mapped := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	if metrics.Read(mapped); mapped[0].Value.Uint64() == h.mappedBytes {
		return
	}
	h.mappedBytes = mapped[0].Value.Uint64()
	self, err := procfs.Self()
	if err != nil {
		return
	}
	maps, _ := self.ProcMaps()
	start, end := writableAround(maps, reflect.ValueOf(h).Pointer()) // h itself is in the heap
	if start = max(start, h.end); start < end {
		advise(start, end, unix.MADV_HUGEPAGE)
		moveGradually(ctx, start, end, func(from, to uintptr) { advise(from, to, unix.MADV_COLLAPSE) })
		h.end = end
	}
}

func advise(start, end, advice uintptr) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, advice)
}

// The kernel copies the memory that it moves, and blocks page faults meanwhile. One long call can also overdraw a CPU quota, which
// then stops the whole process for seconds. So each call moves one huge page, and is followed by a pause that is movePauseFactor
// times as long, up to movePauseMax.
const (
	hugePageBytes   = 2 << 20
	movePauseFactor = 20
	movePauseMax    = 200 * time.Millisecond
)

// moveGradually calls move for the part of each huge page that lies between start and end, until ctx ends.
func moveGradually(ctx context.Context, start, end uintptr, move func(from, to uintptr)) {
	for start < end {
		next, began := start+min(hugePageBytes-start%hugePageBytes, end-start), time.Now()
		move(start, next)
		select {
		case <-time.After(min(movePauseFactor*time.Since(began), movePauseMax)):
		case <-ctx.Done():
			return
		}
		start = next
	}
}

// writableAround returns the bounds of the contiguous writable memory that contains address, or zeros if there is none.
// maps must be sorted by address.
func writableAround(maps []*procfs.ProcMap, address uintptr) (start, end uintptr) {
	for _, m := range maps {
		switch {
		case !m.Perms.Write:
		case m.StartAddr == end:
			end = m.EndAddr
		case m.StartAddr <= address:
			start, end = m.StartAddr, m.EndAddr
		}
	}
	if address >= end {
		return 0, 0
	}
	return start, end
}
