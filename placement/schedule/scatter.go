package schedule

import (
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// scatterBytesMax is the size up to which a range counts as empty.
	scatterBytesMax = 1 << 20
	// scatterTicks is how long the planner remembers a call of Scatter.
	scatterTicks = 10
)

// Scatter says that a load will soon fill an empty range. The load's splits add replicas to the same few stores. Balancing
// would even that out with any of their ranges, and so copy data while those stores still take all writes. For scatterTicks,
// this range moves first instead. Scatter reports whether another call may be of use.
func (p *Planner) Scatter(r *Range) (unfinished bool) {
	if r.Bytes > scatterBytesMax || len(p.view.loads) <= p.view.wanted(r) {
		return false
	}
	if p.awaitingRows == nil {
		p.awaitingRows = map[proto.RangeID]uint64{}
	}
	p.awaitingRows[r.ID()] = p.tick + scatterTicks
	return true
}

// scatter begins to move a replica of each range from Scatter.
func (p *Planner) scatter(c *Cluster) {
	maps.DeleteFunc(p.awaitingRows, func(_ proto.RangeID, until uint64) bool { return until <= p.tick })
	for _, id := range slices.Sorted(maps.Keys(p.awaitingRows)) {
		if r := c.rangeByID(id); r != nil && r.Bytes <= scatterBytesMax && p.movable(r) && p.view.healthy(r) {
			p.scatterOne(r)
		}
	}
}

// scatterOne begins the move of the range that evens out the numbers of replicas most, if there is one.
func (p *Planner) scatterOne(r *Range) {
	var source, target *load
	gain := 1 // a move across this difference would only reverse it
	for _, to := range p.balancedStores() {
		for _, rep := range r.Desc.GetReplicas() {
			from := p.view.loadOf(rep)
			if from.replicas-to.replicas > gain && to.Pool == from.Pool && to.incoming < p.balanceMovesMax() && p.view.mayMove(r, from, to) {
				source, target, gain = from, to, from.replicas-to.replicas
			}
		}
	}
	if source != nil {
		reason := fmt.Sprintf("a load will fill it, and store %d has %d replicas, store %d has %d", source.ID, source.replicas, target.ID, target.replicas)
		p.begin(moveOperator(r, MoveReplica, reason, source.ID, target.ID), r)
	}
}
