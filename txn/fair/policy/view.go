package policy

import (
	"cmp"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// reportedMax bounds Report.Loud and Report.Parts.
	reportedMax = 64
	// figureMax is far above any figure of a report, and far below where sums of them overflow.
	figureMax = 1e15
	// The load is judged on this store and the viewPeers busiest others, so that a flood stands out in a cluster of any size.
	viewPeers = 2
	// Up to dominantMax tenants dominate if they cause dominantShare of the work, and each causes dominantGap times that of the next.
	dominantMax, dominantShare, dominantGap = 8, 0.4, 3
	// Loud tenants are a crowd if they cause crowdShare of the work.
	crowdShare = 0.9
	// A flood that is held back does less, so both shares are then lower by heldDiscount (but see view.isCrowd).
	heldDiscount = 0.2
	// Tenants whose presences for each weight differ by unevenFactor would not get their shares without a window.
	unevenFactor = 1.7
)

// Report is what a store tells those with which it shares ranges, because their load slows its tenants too.
type Report struct {
	// The work per second of all tenants, of the quiet ones, and of the busiest quiet one.
	Work, QuietWork, QuietWorkMax float64
	// The commands per second of quiet tenants, and those of all tenants within their reserved rates.
	QuietRate, ReservedRate float64
	// Queued is true if loud commands are slow. Overrun is true if calls are shed, late or pile up in a trial. For Calls, see Signals.
	Calls                     float64
	Strained, Queued, Overrun bool
	// Distant is true if even the fastest write mostly waits for the network. Guarded is true if that is the store's mode.
	Distant, Guarded bool
	// Loud has the loud tenants with the most work. Parts has this store's part of the quiet ones that may belong to a crowd.
	Loud, Parts []Demand

	// The presence of the quiet tenants, and the background work per second. They are not sent.
	smallPresence, background float64
}

type peer struct {
	Report
	id      proto.StoreID
	heardAt float64
}

// valid reports whether all figures are in range, which NaN is not.
func (r *Report) valid() bool {
	inRange := func(figures ...float64) bool {
		return !slices.ContainsFunc(figures, func(x float64) bool { return !(x >= 0 && x < figureMax) })
	}
	return inRange(r.Work, r.QuietWork, r.QuietWorkMax, r.QuietRate, r.ReservedRate, r.Calls) &&
		!slices.ContainsFunc(r.Loud, func(d Demand) bool { return !inRange(d.Weight, d.Done, d.Presence) || d.Weight == 0 }) &&
		!slices.ContainsFunc(r.Parts, func(d Demand) bool { return !inRange(d.Done, d.Presence) }) // 0.6.0 sends no weights for these
}

// Hear records the report of another store. A figure that is out of range would spoil the sizes of the windows, so such a report is ignored.
func (s *Store) Hear(now float64, from proto.StoreID, r Report) {
	if !r.valid() {
		return
	}
	s.peers = append(slices.DeleteFunc(s.peers, func(p peer) bool { return p.id == from }), peer{r, from, now})
}

// loudElsewhere returns the work per second of the other stores' loud tenants, and their highest presence. These are loud here too,
// or a tenant would give way to itself (I1).
func (s *Store) loudElsewhere() (work map[proto.TenantID]float64, presence float64) {
	work = map[proto.TenantID]float64{}
	for _, p := range s.peers {
		for _, d := range p.Loud {
			work[d.Tenant], presence = work[d.Tenant]+d.Done, max(presence, d.Presence)
		}
	}
	return work, presence
}

// partsElsewhere returns the sums of the other stores' Report.Parts.
func (s *Store) partsElsewhere() map[proto.TenantID]Demand {
	parts := map[proto.TenantID]Demand{}
	for _, p := range s.peers {
		for _, d := range p.Parts {
			d.add(parts[d.Tenant])
			parts[d.Tenant] = d
		}
	}
	return parts
}

// view is the sum of a store's own report and those of others.
type view struct {
	Report
	// portion is the work that is due to this store's loud tenants by their weights, divided by what they do. It scales the
	// window, so that weights also hold between tenants with different leaders.
	portion float64
	// Half of the smallest window may still be too much for a light tenant. While the portion is below 1, Store.divisor therefore
	// grows and shrinks the window further. outweighed bounds it: it is the highest weight of a rival, divided by the mean here.
	outweighed float64
	// leaders counts this store, and the others that have loud work. One with too little to fill a window counts only in part.
	leaders float64
}

func (s *Store) view(own Report) view {
	slices.SortStableFunc(s.peers, func(a, b peer) int { return cmp.Compare(b.Work, a.Work) })
	w, here := view{own, 1, 1, 1}, sum(own.Loud)
	w.Loud = slices.Clone(own.Loud)
	rivals := here
	for i, p := range s.peers {
		w.QuietRate, w.ReservedRate = w.QuietRate+p.QuietRate, w.ReservedRate+p.ReservedRate
		w.Strained, w.Overrun, w.Calls = w.Strained || p.Strained, w.Overrun || p.Overrun, w.Calls+p.Calls
		if i >= viewPeers {
			continue
		}
		w.leaders += min(1, sum(p.Loud).Presence/s.Processors.windowMin())
		w.Queued, w.Distant, w.Guarded = w.Queued || p.Queued, w.Distant || p.Distant, w.Guarded || p.Guarded
		w.Work, w.QuietWork, w.QuietWorkMax = w.Work+p.Work, w.QuietWork+p.QuietWork, max(w.QuietWorkMax, p.QuietWorkMax)
		for _, d := range p.Loud {
			if at := slices.IndexFunc(w.Loud, func(o Demand) bool { return o.Tenant == d.Tenant }); at >= 0 {
				w.Loud[at].Done, w.Loud[at].Presence = w.Loud[at].Done+d.Done, w.Loud[at].Presence+d.Presence
				continue
			}
			w.Loud = append(w.Loud, d)
			if p.Queued && d.Presence > burstWork { // it could use more
				rivals.Weight, rivals.Done = rivals.Weight+d.Weight, rivals.Done+d.Done
				if here.Done > 0 && d.Done > max(here.Done, s.undivided)/2 { // otherwise it is slow for reasons of its own
					w.outweighed = max(w.outweighed, d.Weight*float64(len(own.Loud))/here.Weight)
				}
			}
		}
	}
	if here.Done > 0 {
		w.portion = clamp(rivals.Done*here.Weight/rivals.Weight/here.Done, 0.5, 1.5)
	}
	sortByWork(w.Loud)
	return w
}

func discounted(share float64, held bool) float64 {
	if held {
		return share - heldDiscount
	}
	return share
}

// dominantWork returns a work per second that only the dominant tenants reach, or +Inf if there are none. They stand out
// if each does gap times the work of the next tenant, or if they are all loud tenants and cause the given share.
func (w *view) dominantWork(held bool, gap, share float64) float64 {
	work := 0.0
	for i, d := range w.Loud[:min(len(w.Loud), dominantMax)] {
		work += d.Done
		next := w.QuietWorkMax
		if i+1 < len(w.Loud) {
			next = max(next, w.Loud[i+1].Done)
		}
		standsOut := d.Done >= gap*next || work >= share*w.Work && i+1 == len(w.Loud)
		if standsOut && work >= discounted(dominantShare, held)*w.Work {
			return d.Done / dominantGap
		}
	}
	return math.Inf(1)
}

// isCrowd reports whether loud tenants cause nearly all work, and their commands take longer than the given time.
//
// The larger tenants of ordinary traffic reach the discounted share, so the gate would stay closed after any burst. A window gives
// the members of a crowd their due shares. So the discount applies only if none of the loud tenants does far more than that.
func (w *view) isCrowd(held bool, target float64) bool {
	loud := sum(w.Loud)
	even := !slices.ContainsFunc(w.Loud, func(d Demand) bool {
		return d.Done > dominantGap*loud.Done*max(d.Weight/loud.Weight, 1/float64(len(w.Loud)))
	})
	return w.Work-w.QuietWork >= discounted(crowdShare, held && even)*w.Work && loud.Presence > target*loud.Done
}

// isUneven reports whether some loud tenant has far more callers for its weight than another. Within a crowd, presences also
// differ by chance.
func (w *view) isUneven(dominated bool) bool {
	low, high, chance := math.Inf(1), 0.0, float64(burstWork)
	if dominated {
		chance = 0
	}
	for _, d := range w.Loud {
		low, high = min(low, d.Presence/d.Weight), max(high, (d.Presence-chance)/d.Weight)
	}
	return high > unevenFactor*low
}

func (d *Demand) add(o Demand) {
	d.Weight, d.Done, d.Presence = d.Weight+o.Weight, d.Done+o.Done, d.Presence+o.Presence
}

func sum(tenants []Demand) (all Demand) {
	for _, d := range tenants {
		all.add(d)
	}
	return all
}

func sortByWork(tenants []Demand) {
	slices.SortFunc(tenants, func(a, b Demand) int { return cmp.Compare(b.Done, a.Done) })
}
