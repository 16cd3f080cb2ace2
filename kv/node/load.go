package node

import (
	"cmp"
	"runtime"

	"github.com/vipkv/vipkv/kv/node/member"
)

// loadPerProcessor is the default capacity for each processor. It is about half of what one busy range reaches, because
// writes to different ranges share no log entries.
const loadPerProcessor = 5000

// processors returns the number of CPUs that this process can keep busy. It may have more threads than that.
func processors() int { return min(runtime.GOMAXPROCS(0), runtime.NumCPU()) }

func (t *Tunables) loadConfig() member.LoadConfig {
	capacity := float64(cmp.Or(t.LoadCapacity, loadPerProcessor*processors()))
	return member.LoadConfig{Interval: t.LoadInterval, Capacity: capacity,
		BusyFrom: capacity * float64(t.LoadBalancePercent) / 100}
}
