package start

import (
	"os"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Advice splits the heap into several mappings. Reserved memory and gaps separate it from other memory.
func TestHeapIsFoundAcrossMappings(t *testing.T) {
	mapping := func(start, end uintptr, write bool) *procfs.ProcMap {
		return &procfs.ProcMap{StartAddr: start, EndAddr: end, Perms: &procfs.ProcMapPermissions{Write: write}}
	}
	maps := []*procfs.ProcMap{mapping(10, 20, true), mapping(30, 40, true), mapping(40, 50, true),
		mapping(50, 60, false), mapping(60, 70, true)}
	for address, want := range map[uintptr][2]uintptr{5: {}, 30: {30, 50}, 49: {30, 50}, 50: {}, 65: {60, 70}} {
		if start, end := writableAround(maps, address); [2]uintptr{start, end} != want {
			t.Errorf("around %d: %d to %d, want %v", address, start, end, want)
		}
	}
}

func TestSparsePagesAreHandledInEachModeWithHugePages(t *testing.T) {
	for mode, want := range map[string]bool{"[always] madvise never": true, "always [madvise] never": true, "always madvise [never]": false, "": false} {
		if needsAdvice(mode, "") != want || needsAdvice(mode, "gctrace=1,disablethp=1") {
			t.Errorf("%q: want advice %v, and none if GODEBUG forbids it", mode, want)
		}
	}
}

func TestHeapMovesOneHugePageAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var moved []uintptr
		began, busy := time.Now(), time.Duration(0)
		left := moveGradually(t.Context(), began.Add(300*time.Millisecond), []uintptr{1, 2, 3, 4, 5, 6}, func(page uintptr) {
			time.Sleep(4 * time.Millisecond)
			moved, busy = append(moved, page), busy+4*time.Millisecond
		})
		if !slices.Equal(moved, []uintptr{1, 2, 3, 4}) || !slices.Equal(left, []uintptr{5, 6}) {
			t.Errorf("moved %v, and left %v", moved, left)
		}
		if took := time.Since(began); busy > took/20 {
			t.Errorf("the moves took %v of %v", busy, took)
		}
	})
}

func TestReturnedMemoryIsExcludedFromHugePagesUntilItIsUsedAgain(t *testing.T) {
	mapped, err := unix.Mmap(-1, 0, 2*hugePageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(mapped) }()
	start := reflect.ValueOf(mapped).Pointer()
	skipped := -start % hugePageBytes
	page, memory := start+skipped, mapped[skipped:][:hugePageBytes]
	h, err := newHugeHeap()
	if err != nil || os.Getpagesize() != smallPageBytes || h.residentShare(page) > 0 {
		t.Skip("needs pages of 4 KiB, and a kernel that tells which are resident")
	}
	defer h.pageMap.Close()
	for _, step := range []struct {
		sixteenths int
		asked      bool
	}{{16, true}, {12, true}, {4, false}, {12, false}, {16, true}} {
		used := step.sixteenths * hugePageBytes / 16
		clear(memory[:used])
		for range 10 { // the kernel may fill a page that was asked for, before the review sees its gap
			if err := unix.Madvise(memory[used:], unix.MADV_DONTNEED); err != nil && used < hugePageBytes {
				t.Fatal(err)
			}
			if h.review(page-1, page+hugePageBytes+1); h.residentShare(page) == float64(step.sixteenths)/16 {
				break
			}
		}
		if h.asked[page] != step.asked || h.excluded[page] == step.asked || len(h.asked)+len(h.excluded) != 1 {
			t.Fatalf("with %d sixteenths in use, the pages %v are asked for, and %v excluded", step.sixteenths, h.asked, h.excluded)
		}
	}
	if !slices.Equal(h.unmoved, []uintptr{page}) {
		t.Errorf("the pages to move are %v", h.unmoved)
	}
}
