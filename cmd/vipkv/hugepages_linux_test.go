package main

import (
	"testing"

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
