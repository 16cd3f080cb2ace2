package main

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"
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

func TestHeapMovesOneHugePageAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mib = 1 << 20
		var moved [][2]uintptr
		began, busy := time.Now(), time.Duration(0)
		moveGradually(t.Context(), 3*mib, 9*mib, func(from, to uintptr) {
			time.Sleep(4 * time.Millisecond)
			moved, busy = append(moved, [2]uintptr{from / mib, to / mib}), busy+4*time.Millisecond
		})
		if want := [][2]uintptr{{3, 4}, {4, 6}, {6, 8}, {8, 9}}; !slices.Equal(moved, want) {
			t.Errorf("moved %v MiB, want %v", moved, want)
		}
		if took := time.Since(began); busy > took/20 {
			t.Errorf("the moves took %v of %v", busy, took)
		}
	})
}
