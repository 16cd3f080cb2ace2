package placement

import (
	"fmt"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
)

// toleratedOffsetMs is the clock offset above which ClusterView reports a problem. Offsets are measured through
// heartbeats, so this limit must be well above the delay of a heartbeat, which may reach a second.
const toleratedOffsetMs = 5000

// Members returns the nodes whose clocks determine the cluster's time. A member is left out if it was removed, or if it
// is lost and holds no replicas. Members returns nil when the driver is not active.
func (d *Driver) Members() (out []proto.NodeID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act == nil {
		return nil
	}
	for _, m := range d.mu.act.members {
		if !m.rec.GetRemoved() && (m.state != schedule.Lost || len(d.mu.act.rangesOn(m.store())) > 0) {
			out = append(out, m.node())
		}
	}
	return out
}

// clocks holds the results of Config.ClockOffsets.
type clocks struct {
	offsets   map[proto.NodeID]int64
	lagMs     int64
	uncertain bool
}

func (d *Driver) clocks() (c clocks) {
	if d.cfg.ClockOffsets != nil {
		var certain bool
		c.offsets, c.lagMs, certain = d.cfg.ClockOffsets()
		c.uncertain = !certain
	}
	return c
}

// problemOf describes a node's wrong clock, or returns "". It compares the node's clock with the majority of clocks,
// because the cluster's time may itself be wrong.
func (c *clocks) problemOf(node proto.NodeID) string {
	ms, known := c.offsets[node]
	if off := ms - c.lagMs; known && max(off, -off) > toleratedOffsetMs {
		return fmt.Sprintf("has a clock that is %s: correct the clock", formatOffset(off))
	}
	return ""
}

// problem describes how the cluster's time is wrong or uncertain. It returns "" if the time is neither.
func (c *clocks) problem() string {
	switch {
	case c.uncertain:
		return "the cluster's time is not certain yet after a full restart: too few nodes have " +
			"reported their clocks, or the clocks differ"
	case c.lagMs > toleratedOffsetMs:
		return fmt.Sprintf("the cluster's time is %s the nodes' clocks and catches up by 0.1 s a "+
			"second: if the clocks are right, run vipkv cluster correct-clock", formatOffset(-c.lagMs))
	case c.lagMs < -toleratedOffsetMs:
		return fmt.Sprintf("the cluster's time is %s of the nodes' clocks; it never goes back, and "+
			"the clocks catch up by 0.1 s a second", formatOffset(-c.lagMs))
	}
	return ""
}

// formatOffset formats the offset of a clock, such as "7s ahead" or "7s behind".
func formatOffset(ms int64) string {
	d := (time.Duration(max(ms, -ms)) * time.Millisecond).Round(time.Second)
	if ms < 0 {
		return d.String() + " behind"
	}
	return d.String() + " ahead"
}
