package start

import (
	"context"
	"encoding/binary"
	"os"
	"reflect"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/vipkv/vipkv/proto/wait"
)

// useHugePages asks Linux to back the used parts of the Go heap with huge pages. A node accesses its
// memtables and caches at random, so with small pages the node spends about a tenth of its time on address translation
// (ADR 0039).
//
// useHugePages ignores errors, because the size of pages affects only speed. It must be called before forbidCoreDumps, after
// which only root can open the process's page map.
func useHugePages(ctx context.Context) {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if !needsAdvice(string(mode), os.Getenv("GODEBUG")) {
		return
	}
	if h, err := newHugeHeap(); err == nil {
		go h.follow(ctx)
	}
}

// needsAdvice reports whether the heap can get transparent huge pages. In the mode "always" it gets them without asking, but its
// sparse pages must still be excluded.
func needsAdvice(mode, godebug string) bool {
	return (strings.Contains(mode, "[madvise]") || strings.Contains(mode, "[always]")) && !strings.Contains(godebug, "disablethp=1")
}

const (
	smallPageBytes, hugePageBytes = 4 << 10, 2 << 20
	// Linux fills the gaps in a huge page, so memory that Go has returned after a peak would come back.
	// A page is therefore excluded while less than sparseShare of it is resident, and until denseShare is.
	sparseShare, denseShare = 0.5, 0.9
	// Each excluded page may cost two of the 65,530 mappings that a process can have.
	excludedMax = 8192
	// A review of a large heap takes long. So the pause after one is reviewPauseFactor times as long, from one to ten reviewInterval.
	reviewInterval, reviewPauseFactor = time.Second, 500
)

// hugeHeap knows the advice that each huge page of the heap has got.
type hugeHeap struct {
	pageMap         *os.File         // tells which pages are resident; systemd's usual filter of system calls forbids mincore
	asked, excluded map[uintptr]bool // by address
	unmoved         []uintptr        // those that were asked for while they had small pages
}

func newHugeHeap() (*hugeHeap, error) {
	pageMap, err := os.Open("/proc/self/pagemap")
	return &hugeHeap{pageMap: pageMap, asked: map[uintptr]bool{}, excluded: map[uintptr]bool{}}, err
}

// follow reviews the heap whenever the runtime has taken or returned memory, until ctx ends.
func (h *hugeHeap) follow(ctx context.Context) {
	defer h.pageMap.Close()
	sizes := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	var reviewed [2]uint64
	for ctx.Err() == nil {
		began := time.Now()
		metrics.Read(sizes)
		if now := [2]uint64{sizes[0].Value.Uint64(), sizes[1].Value.Uint64()}; now != reviewed {
			reviewed = now
			h.review(heapBounds())
		}
		next := time.Now().Add(max(reviewInterval, min(reviewPauseFactor*time.Since(began), 10*reviewInterval)))
		h.unmoved = moveGradually(ctx, next, h.unmoved, func(page uintptr) {
			if h.residentShare(page) >= denseShare {
				advise(page, unix.MADV_COLLAPSE)
			}
		})
		_ = wait.Real{}.Sleep(ctx, time.Until(next)) // the loop checks ctx
	}
}

// heapBounds returns the bounds of the heap, or zeros if they are unknown.
func heapBounds() (start, end uintptr) {
	self, err := procfs.Self()
	if err != nil {
		return 0, 0
	}
	maps, _ := self.ProcMaps()
	return writableAround(maps, reflect.ValueOf(maps).Pointer()) // the list itself is in the heap
}

// review renews the advice for the whole huge pages between start and end.
func (h *hugeHeap) review(start, end uintptr) {
	for page := (start + hugePageBytes - 1) &^ (hugePageBytes - 1); page+hugePageBytes <= end; page += hugePageBytes {
		switch share := h.residentShare(page); {
		case share == 0 || share >= denseShare || os.Getpagesize() != smallPageBytes: // other huge pages are larger, and must stay whole
			if !h.asked[page] {
				advise(page, unix.MADV_HUGEPAGE)
				h.asked[page] = true
				delete(h.excluded, page)
				if share > 0 && !slices.Contains(h.unmoved, page) {
					h.unmoved = append(h.unmoved, page)
				}
			}
		case share < sparseShare && !h.excluded[page] && len(h.excluded) < excludedMax:
			advise(page, unix.MADV_NOHUGEPAGE)
			h.excluded[page] = true
			delete(h.asked, page)
		}
	}
}

func advise(page, advice uintptr) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, page, hugePageBytes, advice)
}

// residentShare returns the part of a huge page that is in memory, or 0 if that is unknown.
func (h *hugeHeap) residentShare(page uintptr) float64 {
	const entryBytes, presentBit = 8, 63
	var entries [hugePageBytes / smallPageBytes * entryBytes]byte
	pageBytes, resident := os.Getpagesize(), 0
	n, _ := h.pageMap.ReadAt(entries[:hugePageBytes/pageBytes*entryBytes], int64(page)/int64(pageBytes)*entryBytes)
	for entry := range slices.Chunk(entries[:n], entryBytes) {
		resident += int(binary.NativeEndian.Uint64(entry) >> presentBit)
	}
	return float64(resident*pageBytes) / hugePageBytes
}

// The kernel copies the memory that it moves, and blocks page faults meanwhile. One long call can also overdraw a CPU quota, which
// then stops the whole process for seconds. So each call moves one huge page, and is followed by a pause that is movePauseFactor
// times as long, up to movePauseMax.
const (
	movePauseFactor = 20
	movePauseMax    = 200 * time.Millisecond
)

// moveGradually calls move for each page until the given time or the end of ctx, and returns the pages that are left.
func moveGradually(ctx context.Context, until time.Time, pages []uintptr, move func(page uintptr)) []uintptr {
	for ; len(pages) > 0 && ctx.Err() == nil && time.Now().Before(until); pages = pages[1:] {
		began := time.Now()
		move(pages[0])
		_ = wait.Real{}.Sleep(ctx, min(movePauseFactor*time.Since(began), movePauseMax)) // the loop checks ctx
	}
	return pages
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
