package copies

import (
	"math"
	"runtime/debug"

	"github.com/spf13/pflag"

	"github.com/vipkv/vipkv/cmd/internal/cli"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/proto/input"
)

// restoreMemoryBytes is the soft limit of a restore's memory apart from its rows.
const restoreMemoryBytes = 192 << 20

// LoadMemory is the flag --memory of the commands that fill tenants.
type LoadMemory struct{ bytes int64 }

func (m *LoadMemory) Add(f *pflag.FlagSet, condition string) {
	f.Var(input.SizeFlag(&m.bytes), "memory", condition+"memory for rows on their way; 0: by the nodes and this machine")
}

func (m LoadMemory) Check() error {
	if m.bytes != 0 && m.bytes < load.MemoryBytesMin {
		return cli.Usagef("", "--memory must be at least %dMiB", load.MemoryBytesMin>>20)
	}
	return nil
}

func (m LoadMemory) Config() load.Config {
	return load.Config{MemoryBytes: int(min(m.bytes, math.MaxInt/2)), DefaultBytesMax: int(min(node.MemoryBytes()/4, math.MaxInt/2))}
}

// LimitMemory sets the soft limit of the command's memory, unless GOMEMLIMIT sets another. Without it, the garbage collector
// would let the heap grow to twice the rows.
func LimitMemory(a *cli.App, rowBytes int) (undo func()) {
	if a.Env("GOMEMLIMIT") != "" {
		return func() {}
	}
	before := debug.SetMemoryLimit(restoreMemoryBytes + int64(rowBytes))
	return func() { debug.SetMemoryLimit(before) }
}
