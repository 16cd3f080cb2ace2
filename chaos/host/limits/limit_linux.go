package limits

import (
	"fmt"
	"strconv"
)

// LimitCPU limits the group to a share of one processor: 0.1 is a tenth. 0 lifts the limit.
func (g *Group) LimitCPU(share float64) error {
	quota := unlimited
	if share > 0 {
		quota = strconv.Itoa(int(share * periodMicros))
	}
	return g.write("cpu", "cpu.cfs_quota_us", quota)
}

// Throttled returns the number of 0.1 s periods in which the group used up its processor time and had to wait.
func (g *Group) Throttled() (uint64, error) { return g.read("cpu", "cpu.stat", "nr_throttled") }

// LimitMemory limits the group's memory, including page cache. 0 lifts the limit. The kernel first reclaims memory, and
// refuses the limit if the group still uses more.
func (g *Group) LimitMemory(bytes uint64) error {
	limit := unlimited
	if bytes > 0 {
		limit = strconv.FormatUint(bytes, 10)
	}
	return g.write("memory", "memory.limit_in_bytes", limit)
}

// MemoryLimitHits returns how often the group has reached its limit of memory.
func (g *Group) MemoryLimitHits() (uint64, error) { return g.read("memory", "memory.failcnt", "") }

// AnonymousBytes returns the group's memory without page cache, in bytes.
func (g *Group) AnonymousBytes() (uint64, error) { return g.read("memory", "memory.stat", "rss") }

// LimitWrites limits the group to perSecond write operations per second on a device (major:minor). 0 lifts the limit.
func (g *Group) LimitWrites(device string, perSecond int) error {
	limit := fmt.Sprintf("%s %d", device, perSecond)
	return g.write("blkio", "blkio.throttle.write_iops_device", limit)
}
