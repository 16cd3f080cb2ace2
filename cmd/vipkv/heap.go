package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// configureBufferPool adds size classes to gRPC's buffer pool. The default pool zeroes a 1 MiB buffer for each message
// above 32 KiB. Call it before any other use of gRPC.
func configureBufferPool() {
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(
		256, 2<<10, 4<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20))
}

// heapGrowthMin is how many bytes a large heap may grow between two collections, even if it has few pointers.
const heapGrowthMin = 48 << 20

// tuneGC adjusts Go's garbage collector now and after each collection.
//
// By default the heap grows to twice its live size. Most of a node's heap is caches and memtables, which have no
// pointers and so cost a collection almost nothing. Collecting more often is therefore cheap, and saves memory.
// tuneGC bases the allowed growth only on the memory that the collector has to scan.
func tuneGC() {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(heap)
	debug.SetGCPercent(gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()))
	// The next collection frees this object, which runs tuneGC again.
	runtime.AddCleanup(new([64]byte), func(struct{}) { tuneGC() }, struct{}{})
}

// gcPercent returns the GOGC value for a heap, given its live size and the size of the memory that a collection must
// scan for pointers, both in bytes.
func gcPercent(live, scanned uint64) int {
	return int(min(100, max(10, 100*max(heapGrowthMin, scanned)/max(1, live))))
}
