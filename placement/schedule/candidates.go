package schedule

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// windowRanges is how many ranges balancing chooses from in one tick. In a larger cluster the window moves on with
	// each tick.
	windowRanges = 20_000
	// effortPerTick is about how many times a tick may examine a range for a move of a replica.
	effortPerTick = 50_000
	// holdTicks is how long balancing leaves a range alone after hold.
	holdTicks = 3000
)

// candidates are the ranges of the window that have a voter on one store.
type candidates struct {
	held []*Range // the healthy ones
	led  []*Range // those that the store leads, except the system range, whose transfer interrupts the driver and the oracle
}

// moveWindow selects the ranges from which this tick's balancing chooses.
func (p *Planner) moveWindow(c *Cluster) {
	p.window, p.byStore, p.effort = c.Ranges, nil, effortPerTick
	if n := len(c.Ranges); n > windowRanges {
		first := p.rounds * windowRanges % n
		p.window = c.Ranges[first:min(n, first+windowRanges)]
		p.window = slices.Concat(p.window, c.Ranges[:windowRanges-len(p.window)])
	}
}

// candidates returns the candidates of a store. The first call of a tick collects those of all stores.
func (p *Planner) candidates(l *load) *candidates {
	if v := p.view; p.byStore == nil {
		p.byStore = make([]candidates, len(v.loads))
		for _, r := range p.window {
			if !v.hasLiveLeader(r) {
				continue
			}
			if on := &p.byStore[v.load(r.Leader).index]; r.ID() != proto.SystemRange {
				on.led = append(on.led, r)
			}
			if !v.healthy(r) {
				continue
			}
			for _, rep := range r.Desc.GetReplicas() {
				on := &p.byStore[v.loadOf(rep).index]
				on.held = append(on.held, r)
			}
		}
	}
	return &p.byStore[l.index]
}

// balanceable reports whether balancing by numbers or bytes may move the range's leader or one of its replicas (I9).
func (p *Planner) balanceable(r *Range) bool {
	return !r.Hot && !p.awaitsLoad(r) && p.held[r.ID()] <= p.tick && p.movable(r)
}

// hold keeps balancing by numbers and bytes away from a range for holdTicks.
func (p *Planner) hold(id proto.RangeID) { p.held[id] = p.tick + holdTicks }

// balanceMovesMax is how many replicas a store may be receiving before it gets no more for balance. The other half of
// AddsPerStoreMax is left for repairs.
func (p *Planner) balanceMovesMax() int { return max(1, p.cfg.AddsPerStoreMax/2) }

// pools divides balancedStores by Store.Pool. Each pool is balanced by itself.
func (p *Planner) pools() (pools [][]*load) {
	index := map[string]int{}
	for _, l := range p.balancedStores() {
		i, ok := index[l.Pool]
		if !ok {
			i, index[l.Pool], pools = len(pools), len(pools), append(pools, nil)
		}
		pools[i] = append(pools[i], l)
	}
	return pools
}

// balance evens out leaders, free space, replicas and bytes, in this order.
func (p *Planner) balance(c *Cluster) {
	p.moveWindow(c)
	pools := p.pools()
	for _, stores := range pools {
		p.balanceLeaders(stores)
	}
	p.relieveDisks()
	for _, stores := range pools {
		if len(stores) > p.cfg.Replicas { // otherwise every healthy range has a replica on each store
			p.balanceReplicas(stores)
			p.balanceBytes(stores)
		}
	}
	if p.effort > 0 { // otherwise the next tick continues with the stores that have had no turn
		clear(p.tried)
		clear(p.triedBytes)
	}
	p.window, p.byStore = nil, nil
}
