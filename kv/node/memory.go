package node

import (
	"bytes"
	"os"
	"strconv"
)

// The least size of the default block cache, and its size if the machine's memory is unknown.
const (
	cacheBytesMin     = 32 << 20
	cacheBytesUnknown = 64 << 20
)

// defaultCacheBytes returns the block cache's size for the given number of bytes of memory: an eighth of the memory,
// or cacheBytesMin. A small share is enough, because the operating system's page cache also holds blocks.
func defaultCacheBytes(memory uint64) int64 {
	if memory == 0 {
		return cacheBytesUnknown
	}
	return int64(max(memory/8, cacheBytesMin))
}

// memoryBytes returns the memory that this process may use: the machine's, or its control group's limit if that is
// lower. It returns 0 if the system reports neither. read reads a file, as os.ReadFile does.
func memoryBytes(read func(file string) ([]byte, error)) uint64 {
	memory := uint64(0)
	if text, err := read("/proc/meminfo"); err == nil {
		// MemTotal:       24683212 kB
		if fields := bytes.Fields(text); len(fields) > 1 && string(fields[0]) == "MemTotal:" {
			kB, _ := strconv.ParseUint(string(fields[1]), 10, 54) // 0 on an error
			memory = kB << 10
		}
	}
	for _, limit := range memoryLimitFiles(read) {
		text, err := read(limit)
		if err != nil {
			continue
		}
		n, err := strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 64)
		if err == nil && n > 0 && n < 1<<62 && (memory == 0 || n < memory) { // no limit is "max", or nearly 1<<63 in version 1
			memory = n
		}
	}
	return memory
}

// MemoryBytes returns the memory that a node on this machine may use, or 0 if that is unknown.
func MemoryBytes() uint64 { return memoryBytes(os.ReadFile) }

// DefaultCacheBytes returns the size of the block cache of a node on this machine that does not set cache-bytes.
func DefaultCacheBytes() int64 { return new(Tunables).cacheBytes() }

// cacheBytes returns the size of the engine's block cache.
func (t *Tunables) cacheBytes() int64 {
	if t.CacheBytes > 0 {
		return t.CacheBytes
	}
	return defaultCacheBytes(memoryBytes(os.ReadFile))
}
