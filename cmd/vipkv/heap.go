package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// configureBufferPool adds size classes to gRPC's buffer pool. The default pool has no size between 32 KiB and 1 MiB,
// so it zeroes a whole 1 MiB buffer for each message above 32 KiB. Call configureBufferPool before any other use of
// gRPC.
func configureBufferPool() {
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(
		256, 2<<10, 4<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, 256<<10, 512<<10, 1<<20))
}

// heapGrowthBytesMin is how much the heap may grow between two collections, even if there is little memory to scan. A
// smaller heap may only double.
const heapGrowthBytesMin = 48 << 20

// tuneGC adjusts Go's garbage collector now and after each collection.
//
// By default the heap grows to twice its live size. Most of a node's heap is caches and memtables, which have no
// pointers and so cost a collection almost nothing. Collecting more often is therefore cheap, and saves memory.
// For this reason, tuneGC lets the heap grow by the size of the memory that the collector has to scan, instead of by
// the whole live size.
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
	return int(min(100, max(10, 100*max(heapGrowthBytesMin, scanned)/max(1, live))))
}
