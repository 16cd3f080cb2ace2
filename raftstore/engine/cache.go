package engine

import (
	"runtime"
	_ "unsafe" // for go:linkname

	"github.com/cockroachdb/pebble/v2"
)

// newCache returns a block cache. Pebble's own choice is four shards for each thread, but four in all if those would be below
// 4 MiB. On many CPUs, that gives either four contended locks, or shards that hold only two large Bloom filters.
func newCache(bytes int64) *pebble.Cache {
	return newCacheWithShards(bytes, cacheShards(bytes, runtime.GOMAXPROCS(0)))
}

// cacheShards returns four for each thread, or as many as leave each shard room for several filters, but at least four.
func cacheShards(bytes int64, threads int) int {
	const shardBytesMin = 16 << 20
	return max(4, min(4*threads, int(bytes/shardBytesMin)))
}

// Pebble has no option for the number of shards, and keeps this constructor in an internal package.
//
//go:linkname newCacheWithShards github.com/cockroachdb/pebble/v2/internal/cache.NewWithShards
func newCacheWithShards(bytes int64, shards int) *pebble.Cache
