package schedule

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// negligibleBytes is the size below which a range is not worth moving for its bytes.
	negligibleBytes = 1 << 20
	// bandBytesMin is the least distance between the mean and the limits of a band.
	bandBytesMin = 32 << 20
)

// band is the interval around the mean in which the bytes of each store of a pool should lie. Moves for bytes bring a
// store closer to the band, and no move takes one out of it. So balancing by bytes and by numbers ends (I6).
type band struct{ low, high int64 }

// bandOf returns the band of a pool: a tenth of the mean to either side, and at least the size of the largest range.
// Stores that are short of space do not count, because they cannot take their share.
func (v *view) bandOf(stores []*load) band {
	var total, n, all int64
	for _, l := range stores {
		if all += l.bytes; !v.tight(l) {
			total, n = total+l.bytes, n+1
		}
	}
	if n == 0 {
		total, n = all, int64(len(stores))
	}
	mean := total / n
	width := max(mean/10, v.largest, bandBytesMin)
	return band{mean - width, mean + width}
}

// allows reports whether a move of the range leaves the source above the band's lower limit and the target below the
// upper one.
func (b band) allows(r *Range, from, to *load) bool {
	size := int64(r.Bytes)
	return size < negligibleBytes || from.bytes-size >= b.low && to.bytes+size <= b.high
}

// freePercent returns how much of a store's disk is free, or 100 if that is unknown.
func (l *load) freePercent() int {
	if l.CapacityBytes == 0 {
		return 100
	}
	return int(float64(l.AvailableBytes) / float64(l.CapacityBytes) * 100)
}

// tight reports whether a store has less than twice the free space that it needs to get new replicas.
func (v *view) tight(l *load) bool { return l.freePercent() < 2*v.cfg.LowSpacePercent }

// crowds reports whether a move would fill a tight store from one that is clearly better off. It keeps balancing from
// undoing the work of relieveDisks.
func (v *view) crowds(from, to *load) bool {
	return v.tight(to) && to.freePercent()+v.cfg.LowSpacePercent/2 < from.freePercent()
}

// relieveDisks moves the largest replicas off stores that are low on space, to stores that have plenty. It begins one
// move for each such store in a tick.
func (p *Planner) relieveDisks() {
	v := p.view
	for i := range v.loads {
		from := &v.loads[i]
		if from.State != Live || v.hasSpace(from) || p.effort <= 0 {
			continue
		}
		targets := slices.DeleteFunc(p.balancedStores(), v.tight)
		slices.SortStableFunc(targets, func(a, b *load) int { return cmp.Compare(a.bytes, b.bytes) })
		for _, to := range targets {
			if r := p.largestMovable(from, to, band{high: 1 << 62}); r != nil {
				p.begin(moveOperator(r, MoveReplica, fmt.Sprintf("%d %% of the disk of store %d is free, and %d %% on store %d",
					from.freePercent(), from.ID, to.freePercent(), to.ID), from.ID, to.ID), r)
				break
			}
		}
	}
}

// balanceBytes moves large replicas until the bytes of all stores of a pool are within their band.
func (p *Planner) balanceBytes(stores []*load) {
	b, slack := p.view.bandOf(stores), int64(p.fillSlack())*p.view.largest
	slices.SortFunc(stores, func(x, y *load) int {
		return cmp.Or(cmp.Compare(y.bytes, x.bytes), cmp.Compare(x.ID, y.ID))
	})
	for _, from := range stores {
		if p.effort <= 0 {
			return
		}
		if p.triedBytes[from.ID] {
			continue
		}
		p.triedBytes[from.ID] = true
		for _, to := range slices.Backward(stores) {
			if to.bytes >= from.bytes || from.bytes <= b.high+slack && to.bytes >= b.low-slack {
				break
			}
			if r := p.largestMovable(from, to, b); r != nil {
				p.begin(moveOperator(r, MoveReplica, fmt.Sprintf("store %d holds %d MiB, store %d holds %d MiB",
					from.ID, from.bytes>>20, to.ID, to.bytes>>20), from.ID, to.ID), r)
				break
			}
		}
	}
}

// largestMovable returns the largest range of a sample whose replica may move between two stores within a band, or nil.
func (p *Planner) largestMovable(from, to *load, b band) (best *Range) {
	if to.incoming >= p.balanceMovesMax() {
		return nil
	}
	for r := range p.sample(from) {
		if r.Bytes >= negligibleBytes && (best == nil || r.Bytes > best.Bytes) &&
			b.allows(r, from, to) && p.view.mayMove(r, from, to) && p.balanceable(r) {
			best = r
		}
	}
	return best
}
