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

// Members returns the nodes whose clocks determine the cluster's time. The cluster's time is the timestamp oracle's
// clock. A member is left out if it was removed, or if it is lost and holds no replicas. Members returns nil when the
// driver is not active.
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
	offsets   map[proto.NodeID]int64 // each node's clock minus the cluster's time, in milliseconds
	lagMs     int64                  // how far the cluster's time is behind the majority of clocks
	uncertain bool                   // the cluster's time may still jump; see Config.ClockOffsets
}

func (d *Driver) clocks() (c clocks) {
	if d.cfg.ClockOffsets != nil {
		var certain bool
		c.offsets, c.lagMs, certain = d.cfg.ClockOffsets()
		c.uncertain = !certain
	}
	return c
}

// problemOf describes a node's wrong clock, or returns "". It compares the node's clock with the majority of clocks and
// not with the cluster's time, which may itself be wrong.
func (c *clocks) problemOf(node proto.NodeID) string {
	offsetMs, known := c.offsets[node]
	aheadMs := offsetMs - c.lagMs // how far the clock is ahead of the majority
	if known && max(aheadMs, -aheadMs) > toleratedOffsetMs {
		return fmt.Sprintf("has a clock that is %s: correct the clock", formatOffset(aheadMs))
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
		return fmt.Sprintf("the cluster's time is %s the nodes' clocks and catches up by 0.1 s "+
			"per second: if the clocks are right, run vipkv cluster correct-clock",
			formatOffset(-c.lagMs))
	case c.lagMs < -toleratedOffsetMs:
		return fmt.Sprintf("the cluster's time is %s of the nodes' clocks, so tokens and credentials expire early: "+
			"if the clocks are right, run vipkv cluster correct-clock", formatOffset(-c.lagMs))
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
