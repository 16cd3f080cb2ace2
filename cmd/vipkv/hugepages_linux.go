package main

import (
	"os"
	"reflect"
	"runtime"
	"runtime/metrics"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// useHugePages asks Linux to back the Go heap with huge pages, now and whenever the heap has grown. A node accesses its
// memtables and caches at random, so with small pages the node spends about a tenth of its time on address translation
// (ADR 0039).
//
// useHugePages acts only if transparent huge pages are in the mode "madvise", and GODEBUG does not forbid them. It
// ignores errors, because the size of pages affects only speed.
func useHugePages() {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	forbidden := strings.Contains(os.Getenv("GODEBUG"), "disablethp=1")
	if strings.Contains(string(mode), "[madvise]") && !forbidden {
		new(hugeHeap).extend()
	}
}

// hugeHeap tracks how much of the heap has been moved to huge pages. The heap grows towards higher addresses.
type hugeHeap struct {
	end         uintptr // the address up to which the heap has been moved
	mappedBytes uint64  // total memory that the Go runtime had mapped at the last call of extend
}

// extend moves the new part of the heap to huge pages, and runs again after the next garbage collection. Each part is
// moved only once: the runtime may since have returned some of its pages to the system, and moving the part again would
// allocate those pages again.
func (h *hugeHeap) extend() {
	defer runtime.AddCleanup(new([64]byte), (*hugeHeap).extend, h) // as in tuneGC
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
		for _, advice := range []uintptr{unix.MADV_HUGEPAGE, unix.MADV_COLLAPSE} {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, advice)
		}
		h.end = end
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
