package placement

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

func (d *Driver) emitActivation(term uint64) {
	d.cfg.Events.Emit(event.Event{Kind: event.Cluster, Node: d.cfg.NodeID},
		"runs the placement driver now: it leads the system range in term %d", term)
}

// emitState reports a member's new state.
func (d *Driver) emitState(m *member, nowMs int64) {
	about := event.Event{Kind: event.Node, Node: m.node()}
	switch {
	case m.rec.GetRemoved():
	case m.state == schedule.Live:
		d.cfg.Events.Emit(about, "live: its heartbeats arrive")
	default:
		about.Severity = event.Error
		if m.rec.GetDrained() || m.rec.GetLeaving() { // an operator has prepared for it
			about.Severity = event.Warning
		}
		d.cfg.Events.Emit(about, "%s: no heartbeat for %d s", m.state, max(0, nowMs-m.lastHeartbeatMs)/1000)
	}
}

func (a *activation) awaitedMembers() (awaited []*member) {
	for _, m := range a.members {
		if m.awaited {
			awaited = append(awaited, m)
		}
	}
	return awaited
}

// emitUnheard reports the members for whose first heartbeat the driver has stopped waiting, such as the node of the
// previous driver. They were Unreachable from the start, so their state does not change.
func (d *Driver) emitUnheard(awaited []*member, nowMs int64) {
	for _, m := range awaited {
		if !m.awaited && !m.heard && m.state == schedule.Unreachable {
			d.emitState(m, nowMs)
		}
	}
}

func (d *Driver) emitOperator(e schedule.Event) {
	about := event.Event{Kind: event.Operator, Range: e.Range}
	if strings.HasPrefix(e.Text, "timed out") {
		about.Severity = event.Warning
	}
	d.cfg.Events.Emit(about, "%s %s (%s)", e.Kind, e.Text, e.Steps)
}

// emitSettings reports the changes in rec that came after a revision.
func (d *Driver) emitSettings(after uint64, rec *internalpb.SettingsRecord) {
	for _, c := range rec.History {
		if c.Revision > after {
			d.cfg.Events.Emit(event.Event{Kind: event.Setting}, "%s was changed from %s to %s",
				c.Name, cmp.Or(c.Before, "its default"), cmp.Or(c.After, "its default"))
		}
	}
}

// emitMerges reports the ranges that have grown. It must be called before the reports are stored.
func (d *Driver) emitMerges(a *activation, reports []*internalpb.RangeHeartbeat) {
	for _, report := range reports {
		now := report.GetDesc()
		known := a.ranges.byID[proto.RangeID(now.GetRangeId())]
		if known == nil || now.GetEpoch().GetVersion() <= known.Desc.GetEpoch().GetVersion() {
			continue
		}
		end := known.Desc.GetEnd()
		if len(end) == 0 || !beforeEnd(end, now.GetEnd()) {
			continue
		}
		for _, right := range a.ranges.lookup(end, 1) {
			if bytes.Equal(right.Desc.GetStart(), end) {
				d.cfg.Events.Emit(event.Event{Kind: event.Merge, Range: known.ID()},
					"range %d was merged into it; together they have %d bytes", right.ID(), report.GetBytes())
			}
		}
	}
}
