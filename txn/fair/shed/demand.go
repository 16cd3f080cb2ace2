package shed

import (
	"cmp"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// sweepTime is the time between two visits of all tenants, and rateTime the time constant of their rates.
	sweepTime, rateTime, peakTime = 0.5, 3.0, 30.0
	// A rate of shed calls below rateMin counts as none.
	rateMin = 0.05
	// unsentMax bounds what one call may report as shed by its client. A node cannot check that figure.
	unsentMax = 1000
	// demandMax bounds Load.Demand, for the same reason.
	demandMax = 4
	// listedMax bounds Load.Tenants.
	listedMax = 10
)

// demand counts the calls of a tenant, or of all.
type demand struct {
	started, shed         float64 // since the last sweep
	took                  float64 // the times of the calls that were served since then, with their waits
	startedRate, shedRate float64 // moving averages, per second
}

// sweep ends a span of time.
func (d *demand) sweep(span float64) {
	keep := math.Exp(-span / rateTime)
	d.startedRate = keep*d.startedRate + (1-keep)*d.started/span
	if d.shedRate = keep*d.shedRate + (1-keep)*d.shed/span; d.shedRate < rateMin {
		d.shedRate = 0
	}
	*d = demand{startedRate: d.startedRate, shedRate: d.shedRate}
}

// Load describes the last few seconds of a node. It is immutable.
type Load struct {
	// Limit is the number of calls that may run at a time.
	Limit int
	// Served and Shed are calls per second.
	Served, Shed float64
	// Tenants lists the tenants with the most shed calls, the worst first.
	Tenants []TenantLoad

	demand map[proto.TenantID]float64 // of the tenants with shed calls
}

// TenantLoad has a tenant's calls per second.
type TenantLoad struct {
	Tenant       proto.TenantID
	Served, Shed float64
}

// Demand returns how many calls the tenant has made for each that was served: 1 if none was shed, and at most 4.
func (l *Load) Demand(t proto.TenantID) float64 { return max(1, l.demand[t]) }

// Counts has the number of calls that have waited at a node, that it has refused, and that clients have reported as unsent.
type Counts struct{ Queued, Refused, Unsent uint64 }

// sweep updates the rates and weights, forgets idle tenants, and makes a new Load.
func (n *Node) sweep(now float64) {
	span := now - n.sweptAt
	n.sweptAt = now
	asked := max(1, n.lost+n.all.started)
	n.losses, n.lost = [2]losses{n.losses[1], {n.lost / asked, min(n.lost, asked-max(n.peaks[0], n.peaks[1])*span) / asked}}, 0
	n.all.sweep(span)
	load := &Load{Served: n.all.startedRate, Shed: n.all.shedRate, demand: map[proto.TenantID]float64{}}
	if n.peaks[1] = max(n.peaks[1], load.Served); math.Mod(now, peakTime) < span {
		n.peaks = [2]float64{n.peaks[1], 0}
	}
	equalShare := load.Served / float64(max(1, len(n.tenants)))
	for id, t := range n.tenants {
		used := t.started > 0 || t.running+t.waiting > 0
		t.loud = t.took > quietCalls*span
		t.sweep(span)
		if t.greedy = t.shedRate > 0 && t.startedRate+t.shedRate > equalShare; t.shedRate > 0 {
			load.demand[id] = min(1+t.shedRate/max(t.startedRate, rateMin), demandMax)
			load.Tenants = append(load.Tenants, TenantLoad{id, t.startedRate, t.shedRate})
		} else if !used {
			delete(n.tenants, id)
			continue
		}
		t.reservation.Rate = n.reserved(id)
		if weight := n.weight(id); weight != t.weight {
			n.turns.setWeight(t, weight)
		}
	}
	slices.SortFunc(load.Tenants, func(a, b TenantLoad) int { return cmp.Or(cmp.Compare(b.Shed, a.Shed), cmp.Compare(a.Tenant, b.Tenant)) })
	load.Tenants = slices.Clone(load.Tenants[:min(len(load.Tenants), listedMax)])
	load.Limit, n.load = int(n.room()), load
}
