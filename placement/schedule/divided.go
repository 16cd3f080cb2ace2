package schedule

import (
	"cmp"
	"slices"
)

// division records that balancing by load has moved a range out of its group. The group then stays divided for the next burst.
// But the burst may have been a single one, such as an import, after which the tenant's calls would need other nodes for minutes.
// So a division ends early if the tenant goes on with a load that suits one store. If it is divided again, it stays so (I11).
type division struct {
	until     uint64 // the tick at which the record expires
	calmSince uint64 // the tick since which the group's load has suited one store; 0: it does not
	ended     bool   // it has ended early
	repeated  bool   // it follows one that has ended early
}

// noteDivision records that a range leaves its group.
func (p *Planner) noteDivision(r *Range) {
	repeated := slices.ContainsFunc(r.group.ranges, func(member *Range) bool {
		d := p.divisions[member.ID()]
		return d != nil && (d.ended || d.repeated)
	})
	p.divisions[r.ID()] = &division{until: p.tick + holdTicks, repeated: repeated}
}

// keptApart reports whether a range prevents the gathering of its group.
func (p *Planner) keptApart(r *Range) bool {
	d := p.divisions[r.ID()]
	return p.apart[r.ID()] > p.tick || d != nil && !d.ended
}

// endDivisions ends those of the groups whose load has suited one store for an interval of the reports. An idle pool or tenant
// shows nothing, because it may be between two bursts. The pool need not be busy: an import is often its only high load.
func (p *Planner) endDivisions(groups []*group) {
	for _, g := range groups {
		if len(p.divisions) == 0 || g.load < warmFrom*g.share.load {
			continue
		}
		for _, r := range g.ranges {
			switch d, report := p.divisions[r.ID()], p.reportOf(r.Leader); {
			case d == nil || d.ended || d.repeated || report == nil:
			case !g.share.busy && g.share.load < coldShare*report.capacity:
			case g.load > gatheredLoadMax*g.share.load:
				d.calmSince = 0
			default:
				if d.calmSince = cmp.Or(d.calmSince, p.tick); p.tick-d.calmSince >= report.interval {
					d.ended, d.until = true, p.tick+holdTicks
				}
			}
		}
	}
}
