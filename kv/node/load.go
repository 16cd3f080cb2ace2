package node

import (
	"cmp"
	"runtime"

	"github.com/vipkv/vipkv/kv/node/member"
)

// loadPerProcessor is the default capacity for each processor. It is about half of what one busy range reaches, because
// writes to different ranges share no log entries.
const loadPerProcessor = 5000

// writeProcessorsMax is the number of CPUs that a store's writes can keep busy (make bench CASE=scale). On a larger machine, its log
// writer is the limit.
const writeProcessorsMax = 16

// processors returns the number of CPUs that this process can keep busy. It may have more threads than that.
func processors() int { return min(runtime.GOMAXPROCS(0), runtime.NumCPU()) }

// defaultCapacity returns the load that a node can carry on the CPUs that it may use.
func defaultCapacity(cpus float64) float64 { return loadPerProcessor * min(cpus, writeProcessorsMax) }

// loadConfig returns the figures of load for the CPUs of the node that c configures.
func (t *Tunables) loadConfig(c *Config) member.LoadConfig {
	capacity := func(cpus float64) float64 { return cmp.Or(float64(t.LoadCapacity), defaultCapacity(cpus)) }
	return member.LoadConfig{Interval: t.LoadInterval, Capacity: capacity(c.assuredCPUs()),
		BusyFrom: capacity(c.expectedCPUs()) * float64(t.LoadBalancePercent) / 100}
}
