package schedule

import (
	"iter"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// windowRanges is how many ranges balancing chooses from in one tick. In a larger cluster the window moves on with
	// each tick.
	windowRanges = 20_000
	// effortPerTick is about how many times a tick may examine a range for a move of a replica.
	effortPerTick = 30_000
	// sampleRanges is how many of a store's ranges are examined for a move to one other store.
	sampleRanges = 48
	// holdTicks is how long balancing leaves a range alone after hold.
	holdTicks = 3000
)

// candidates are the ranges of the window that have a voter on one store.
type candidates struct {
	held []*Range // the healthy ones
	// led are those that the store leads. It lacks the groups that stay together, and the system range, whose transfer
	// interrupts the driver and the oracle.
	led []*Range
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
			if on := &p.byStore[v.load(r.Leader).index]; r.ID() != proto.SystemRange && !r.group.keptByNumbers() {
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

// sample yields up to sampleRanges of the healthy ranges on a store, and charges them to the tick's effort. In a longer
// list, each call begins somewhere else. Otherwise a new store would get neighbouring ranges, and so whole tenants.
func (p *Planner) sample(l *load) iter.Seq[*Range] {
	held, first := p.candidates(l).held, uint64(0)
	if len(held) > sampleRanges {
		p.samples++
		first = p.samples * 0x9E3779B97F4A7C15 >> 32 // Fibonacci hashing spreads consecutive numbers evenly
	}
	return func(yield func(*Range) bool) {
		for i := range min(len(held), sampleRanges) {
			if p.effort--; !yield(held[(first+uint64(i))%uint64(len(held))]) {
				return
			}
		}
	}
}

// balanceable reports whether balancing by numbers or bytes may move the range's leader or one of its replicas (I9).
func (p *Planner) balanceable(r *Range) bool {
	return !r.Hot && !p.awaitsLoad(r) && !p.filling(r) && p.held[r.ID()] <= p.tick && p.movable(r)
}

// hold keeps balancing by numbers and bytes, and gathering, away from a range for holdTicks.
func (p *Planner) hold(id proto.RangeID) {
	p.held[id], p.apart[id] = p.tick+holdTicks, p.tick+holdTicks
}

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

// repairingPools returns the pools that replicas are entering for a repair, a policy, a decommission or their spread.
// Balancing waits there: it would take bandwidth from these moves, and judge by numbers that they are about to change.
// An operator that makes no progress does not count.
func (p *Planner) repairingPools() map[string]bool {
	pools := map[string]bool{}
	for _, o := range p.ops {
		if o.kind != AddReplicas && o.kind != ReplaceReplica && o.kind != RelocateReplica && o.kind != SpreadReplica ||
			p.tick-o.progressTick > p.cfg.StepTimeoutTicks {
			continue
		}
		for _, l := range p.view.loadsOf(o.targets()) {
			pools[l.Pool] = true
		}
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
	repairing := p.repairingPools()
	for _, stores := range pools {
		// With no more stores than replicas, every healthy range has a replica on each store.
		if len(stores) > p.cfg.Replicas && !repairing[stores[0].Pool] {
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
