package main

import (
	"math"
	"runtime/debug"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/input"
)

// restoreMemoryBytes is the soft limit of a restore's memory apart from its rows.
const restoreMemoryBytes = 192 << 20

// loadMemory is the flag --memory of the commands that fill tenants.
type loadMemory struct{ bytes int64 }

func (m *loadMemory) add(f *pflag.FlagSet, condition string) {
	f.Var(input.SizeFlag(&m.bytes), "memory", condition+"memory for rows on their way; 0: by the nodes and this machine")
}

func (m loadMemory) check() error {
	if m.bytes != 0 && m.bytes < load.MemoryBytesMin {
		return usagef("", "--memory must be at least %dMiB", load.MemoryBytesMin>>20)
	}
	return nil
}

func (m loadMemory) config() load.Config {
	return load.Config{MemoryBytes: int(min(m.bytes, math.MaxInt/2)), DefaultBytesMax: int(min(node.MemoryBytes()/4, math.MaxInt/2))}
}

// limitMemory sets the soft limit of the command's memory, unless GOMEMLIMIT sets another. Without it, the garbage collector
// would let the heap grow to twice the rows.
func (a *app) limitMemory(rowBytes int) (undo func()) {
	if a.env("GOMEMLIMIT") != "" {
		return func() {}
	}
	before := debug.SetMemoryLimit(restoreMemoryBytes + int64(rowBytes))
	return func() { debug.SetMemoryLimit(before) }
}
