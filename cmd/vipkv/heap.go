package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// sizeBuffers adds size classes to gRPC's buffer pool. The default pool zeroes a 1 MiB buffer for each message above 32
// KiB. Call it before any other use of gRPC.
func sizeBuffers() {
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(
		256, 2<<10, 4<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20))
}

// garbageMin is how many bytes a large heap may grow between two collections, even if it has few pointers.
const garbageMin = 48 << 20

// limitGarbage adjusts Go's garbage collector now and after each collection.
//
// By default the heap grows to twice its live size. Most of a node's heap is caches and memtables, which have no
// pointers and so cost a collection almost nothing. Collecting more often is therefore cheap, and saves memory.
// limitGarbage bases the allowed growth only on the memory that the collector has to scan.
func limitGarbage() {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(heap)
	debug.SetGCPercent(garbagePercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()))
	// The next collection frees this object, which runs limitGarbage again.
	runtime.AddCleanup(new([64]byte), func(struct{}) { limitGarbage() }, struct{}{})
}

// garbagePercent returns the GOGC value for a heap with live bytes in use. scanned is the memory that a collection must
// search for pointers.
func garbagePercent(live, scanned uint64) int {
	return int(min(100, max(10, 100*max(garbageMin, scanned)/max(1, live))))
}
