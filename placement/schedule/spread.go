package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The limits of balancing by load, as multiples of the mean load of a pool's stores.
const (
	// A pool is uneven from when a store is outside [unevenBelow, unevenAbove], until nothing more can be done.
	unevenBelow, unevenAbove = 0.7, 1.2
	// settledAbove replaces unevenAbove for a pool that has been balanced. That may have left a store just below
	// unevenAbove, where the noise of the reports would begin further moves.
	settledAbove = 1.23
	// Within [mildBelow, mildAbove], such a pool also waits longer (mildAfter). Its stores report at different moments, so
	// any change of the whole load makes it look uneven for a while.
	mildBelow, mildAbove = 0.5, 1.5
	// gapMin is the least difference between two stores that is worth a move.
	gapMin = 0.15
	// comfortable is the load up to which a store takes leaders before any replica moves, and sheds only to idle stores.
	comfortable = 1.1
	// A split aims for pieces whose move shifts largePiece. Pieces should be few, because only the writes of one range share
	// log entries. But to spread reads over more stores than the range has replicas takes smallPiece.
	smallPiece, largePiece = 0.15, 0.33
	// splitMin is the load below which a range is not split.
	splitMin = 0.08
	// hotFrom is the load from which a range is placed by its load, and no longer by numbers and bytes.
	hotFrom = 0.001
	// warmFrom is the load from which a range is not cold, whatever the capacity. Merges would otherwise undo splits.
	warmFrom = 0.02
)

const (
	// Moves begin when a pool has been uneven for moveAfter intervals of its reports, and splits after splitAfter. The
	// first report covers one more. A range that has moved stays for restFor intervals.
	moveAfter, splitAfter, restFor = 1, 2, 2
	// mildAfter replaces moveAfter in a balanced pool that is only mildly uneven.
	mildAfter = 3
	// piecesMax bounds the pieces of one split.
	piecesMax = 32
	// For each pool, a tick looks at up to sourcesMax of the busiest stores and targetsMax of the idlest, and begins
	// up to loadMovesMax moves.
	sourcesMax, targetsMax, loadMovesMax = 16, 16, 16
)

// poolTraffic exists for a pool while it is balanced by load. That begins when a store reaches its busyFrom. It ends
// when the pool's load has halved, because the load of the busiest store also falls by balancing alone.
type poolTraffic struct {
	leastBusy   float64 // the least load of the whole pool at which a store was busy
	unevenSince uint64  // a tick; 0: the pool is even
	balanced    bool    // it has been uneven
	mildSince   uint64  // the tick since which a balanced pool has been mildly uneven; 0: it is not
}

// spreading is the balancing of one pool by load, during one tick.
type spreading struct {
	p        *Planner
	stores   []*load // the busiest first; without those whose load is unsure
	sums     []float64
	held     [][]*rangeTraffic // for each of view.loads, the hot ranges that it has a voter of
	mean     float64
	interval uint64
}

// balanceLoad splits and moves ranges until the stores of each busy pool have about the same load, and sets Range.Hot.
// Each move lowers the greater load of its two stores, or the bulk of a crowded one, so the moves end while the load stays the same.
func (p *Planner) balanceLoad(c *Cluster) {
	if len(p.traffic.ranges) == 0 {
		clear(p.traffic.pools)
		return
	}
	sums, held := p.sumTraffic(true), make([][]*rangeTraffic, len(p.view.loads))
	var busy []*spreading
	byPool := map[string]*spreading{}
	for _, stores := range p.pools() {
		if s := (&spreading{p: p, stores: stores, sums: sums, held: held}); s.engage() {
			busy, byPool[stores[0].Pool] = append(busy, s), s
		}
	}
	maps.DeleteFunc(p.traffic.pools, func(pool string, _ *poolTraffic) bool { return byPool[pool] == nil })
	for _, t := range p.traffic.ranges {
		t.r.Hot = false
		if l := p.view.load(t.r.Leader); l != nil && byPool[l.Pool] != nil {
			byPool[l.Pool].add(t)
		}
	}
	for _, s := range busy {
		s.run(c, p.traffic.pools[s.stores[0].Pool])
	}
}

// engage sets the mean and the interval, and reports whether the pool is balanced by load.
func (s *spreading) engage() bool {
	pools, name := s.p.traffic.pools, s.stores[0].Pool
	total, busy, on := 0.0, false, false
	for _, l := range s.stores {
		total += s.sums[l.index]
		if report := s.p.reportOf(l.ID); report != nil && report.busyFrom > 0 {
			on, busy = true, busy || s.sums[l.index] >= report.busyFrom
			s.interval = max(s.interval, report.interval)
		}
	}
	s.mean = total / float64(len(s.stores))
	if busy {
		pools[name] = cmp.Or(pools[name], &poolTraffic{leastBusy: total})
		pools[name].leastBusy = min(pools[name].leastBusy, total)
	}
	return on && pools[name] != nil && total >= pools[name].leastBusy/2
}

// add enters a range that a store of the pool leads.
func (s *spreading) add(t *rangeTraffic) {
	if t.ofLeader() < hotFrom*s.mean {
		return
	}
	if t.ofLeader() >= warmFrom*s.mean {
		t.r.coldSince = 0
	}
	split := t.version != t.r.Desc.GetEpoch().GetVersion()
	t.version, t.r.Hot = t.r.Desc.GetEpoch().GetVersion(), true
	for _, rep := range t.r.Desc.GetReplicas() {
		l := s.p.view.loadOf(rep)
		if l == nil || !inNewHalf(rep) {
			continue
		}
		t.r.Hot = t.r.Hot && s.p.view.hasSpace(l) // a disk that fills up comes first
		if report := s.p.reportOf(l.ID); report != nil && split && t.ofLeader() >= splitMin*s.mean {
			report.unsureUntil = s.p.tick + s.interval*8/5
		}
		if t.version == t.last.EpochVersion && t.r.ID() != proto.SystemRange && !s.p.filling(t.r) {
			s.held[l.index] = append(s.held[l.index], t)
		}
	}
}

// run begins the moves and splits of one tick.
func (s *spreading) run(c *Cluster, pool *poolTraffic) {
	p, all := s.p, len(s.stores)
	s.stores = slices.DeleteFunc(s.stores, func(l *load) bool {
		report := p.reportOf(l.ID)
		return report == nil || report.unsureUntil > p.tick
	})
	if len(s.stores) < 2 || len(s.stores) < all-all/4 { // the mean is too uncertain
		return
	}
	s.sort()
	uneven := s.uneven(pool)
	if uneven {
		pool.unevenSince, pool.balanced = cmp.Or(pool.unevenSince, p.tick), true
	}
	lasted := func(intervals uint64) bool {
		return pool.unevenSince != 0 && p.tick-pool.unevenSince >= intervals*s.interval
	}
	active := false
	done := map[*load]bool{}
	for moves := 0; lasted(moveAfter) && moves < loadMovesMax && len(done) < sourcesMax; {
		floor := comfortable * s.mean
		if s.of(s.stores[len(s.stores)-1]) < (1-gapMin)*s.mean {
			floor = s.mean
		}
		i := slices.IndexFunc(s.stores, func(l *load) bool { return !done[l] && s.of(l) > floor })
		if i < 0 {
			break
		}
		from := s.stores[i]
		moved, waits := s.shed(c, from)
		if active = active || moved || waits; moved {
			moves++
			s.sort()
			continue
		}
		done[from] = true
		if !waits && lasted(splitAfter) && s.of(from) > unevenAbove*s.mean {
			s.split(c, from)
		}
	}
	if !uneven && !active {
		pool.unevenSince = 0
	}
}

// uneven reports whether the loads of the sorted stores call for moves.
func (s *spreading) uneven(pool *poolTraffic) bool {
	most, least := s.of(s.stores[0]), s.of(s.stores[len(s.stores)-1])
	outside := func(below, above float64) bool { return least < below*s.mean || most > above*s.mean }
	if !pool.balanced || pool.unevenSince != 0 {
		pool.mildSince = 0
		return outside(unevenBelow, unevenAbove)
	}
	if !outside(unevenBelow, settledAbove) {
		pool.mildSince = 0
		return false
	}
	pool.mildSince = cmp.Or(pool.mildSince, s.p.tick)
	return outside(mildBelow, mildAbove) || s.p.tick-pool.mildSince >= (mildAfter-moveAfter)*s.interval
}

func (s *spreading) of(l *load) float64 { return s.sums[l.index] }

func (s *spreading) sort() {
	slices.SortFunc(s.stores, func(a, b *load) int { return cmp.Or(cmp.Compare(s.of(b), s.of(a)), cmp.Compare(a.ID, b.ID)) })
}

// option is a way in which a range's load can leave a store.
type option struct {
	t       *rangeTraffic
	to      *load
	shift   float64 // the load that moves
	copies  bool    // the replica moves, with the leadership if it has it; otherwise only the leadership does
	whole   bool    // the leadership of the range's whole group moves
	divides bool    // the range leaves a group that is kept together
}

// options lists where the load of a range on a store may go, to stores that have clearly less.
func (s *spreading) options(t *rangeTraffic, from *load) (out []option) {
	v, r := s.p.view, t.r
	lighter := func(to *load) bool { return s.of(from)-s.of(to) > gapMin*s.mean }
	shift := t.ofFollower()
	if r.Leader == from.ID {
		shift = t.ofLeader()
		for _, rep := range r.Desc.GetReplicas() {
			if to := v.loadOf(rep); v.mayLead(r, rep) && lighter(to) && slices.Contains(s.stores, to) {
				out = append(out, option{t: t, to: to, shift: shift - t.ofFollower()})
			}
		}
	}
	for _, to := range s.stores[max(0, len(s.stores)-targetsMax):] {
		if shift >= hotFrom*s.mean && lighter(to) && v.mayMove(r, from, to) {
			out = append(out, option{t: t, to: to, shift: shift, copies: true})
		}
	}
	return out
}

// groupOptions is options with regard to the range's group. The leaders of a group that is kept together move as a whole,
// and are listed for only one of its ranges: seen has the groups that have been listed. A range leaves such a group only
// if the store is crowded.
func (s *spreading) groupOptions(c *Cluster, t *rangeTraffic, from *load, seen map[*group]bool) (out []option) {
	g := t.r.group
	if t.r.Leader != from.ID || !g.keptByLoad() {
		return s.options(t, from)
	}
	if s.crowded(g) {
		out = s.options(t, from)
		for i := range out {
			out[i].divides = true
		}
	}
	if seen[g] || slices.ContainsFunc(g.ranges, func(r *Range) bool { return r.traffic != nil && r.traffic.restsUntil > s.p.tick }) {
		return out
	}
	seen[g] = true
	for _, rep := range t.r.Desc.GetReplicas() {
		if to := s.p.view.loadOf(rep); slices.Contains(s.stores, to) && s.of(from)-s.of(to) > gapMin*s.mean &&
			to.bulk.load+g.load <= comfortable*g.share.load && s.p.mayLeadGroup(c, g, to) {
			out = append(out, option{t: t, to: to, shift: g.load, whole: true})
		}
	}
	return out
}

// crowded reports whether a group's store is overloaded, and would still be so without its small single ranges.
func (s *spreading) crowded(g *group) bool {
	return s.of(g.leader) > unevenAbove*s.mean && g.leader.bulk.load > unevenAbove*g.share.load
}

// helps reports whether the gap between two stores is clearly more than the load that moves. A factor of 2 would be too
// much: two ranges of equal load would stay together. A group always helps by leaving a crowded store, because its target
// has room for it after passing on single ranges.
func (s *spreading) helps(o option, from *load) bool {
	return s.of(from)-s.of(o.to) > 1.5*o.shift || o.whole && s.crowded(o.t.r.group)
}

// rank orders options, the best first: a transfer that leaves its target comfortable, a move of a replica, any other
// transfer, a move that divides a group. Among equals, it prefers the greater shift, and then the idler target.
func (s *spreading) rank(a, b option) int {
	class := func(o option) int {
		switch {
		case o.divides && o.copies:
			return 4
		case o.divides:
			return 3
		case o.copies:
			return 1
		case s.of(o.to)+o.shift <= comfortable*s.mean:
			return 0
		}
		return 2
	}
	return cmp.Or(cmp.Compare(class(a), class(b)), cmp.Compare(b.shift, a.shift), cmp.Compare(s.of(a.to), s.of(b.to)))
}

// shed begins the best move off a store. waits is true if it has to wait for other operators.
func (s *spreading) shed(c *Cluster, from *load) (moved, waits bool) {
	p := s.p
	var best *option
	seen := map[*group]bool{}
	for _, t := range s.held[from.index] {
		if t.restsUntil > p.tick {
			continue
		}
		if !p.view.healthy(t.r) || !p.movable(t.r) {
			waits = waits || p.busy(t.r.ID()) && t.ofLeader() >= splitMin*s.mean
			continue
		}
		for _, o := range s.groupOptions(c, t, from, seen) {
			switch {
			case !s.helps(o, from):
			case o.copies && o.to.incoming >= p.balanceMovesMax():
				waits = true
			case (best == nil || s.rank(o, *best) < 0) && c.rangeByID(t.r.ID()) == t.r:
				best = &o
			}
		}
	}
	if best == nil || waits && s.of(best.to)+best.shift > comfortable*s.mean {
		return false, waits
	}
	s.move(*best, from)
	return true, false
}

// move begins the operators of an option.
func (s *spreading) move(o option, from *load) {
	p, r, g := s.p, o.t.r, o.t.r.group
	reason := fmt.Sprintf("store %d has a load of %.0f, store %d has %.0f", from.ID, s.of(from), o.to.ID, s.of(o.to))
	moved, leads, handOver := []*Range{r}, r.Leader == from.ID, step{action: transfer, store: o.to.ID}
	switch {
	case o.whole:
		moved = g.ranges
		p.moveGroup(g, o.to, reason)
	case o.copies:
		op := moveOperator(r, MoveReplica, reason, from.ID, o.to.ID)
		if leads {
			op.steps = append(op.steps, handOver)
		}
		p.begin(op, r)
	default:
		p.begin(newOperator(r, TransferLeader, reason, handOver), r)
	}
	// A group that had to be divided stays so for the next burst. One that is merely not gathered yet need not wait.
	if g != nil && leads && !o.whole && (g.leader != nil || g.heavy()) {
		g.setLeader(nil)
		p.noteDivision(r)
	}
	for _, r := range moved {
		if p.held[r.ID()] = p.tick + holdTicks; r.traffic != nil {
			r.traffic.restsUntil = p.tick + restFor*s.interval
		}
	}
	p.notePlaced(from.Pool)
	s.sums[from.index] -= o.shift
	s.sums[o.to.index] += o.shift
}

// split splits the busiest range that an overloaded store leads, if its load is spread over its keys and another store
// could take a piece.
func (s *spreading) split(c *Cluster, from *load) {
	p := s.p
	var best *rangeTraffic
	for _, t := range s.held[from.index] {
		if t.r.Leader == from.ID && s.divisible(t) && (!t.r.group.keptByLoad() || s.crowded(t.r.group)) &&
			t.ofLeader() >= splitMin*s.mean && (best == nil || t.ofLeader() > best.ofLeader()) &&
			p.view.healthy(t.r) && p.movable(t.r) && c.rangeByID(t.r.ID()) == t.r && len(s.options(t, from)) > 0 {
			best = t
		}
	}
	if best == nil {
		return
	}
	reason := fmt.Sprintf("the range has a load of %.0f, store %d has %.0f, and the mean is %.0f",
		best.ofLeader(), from.ID, s.of(from), s.mean)
	p.begin(newOperator(best.r, SplitRange, reason, step{action: split, pieces: s.pieces(best, from)}), best.r)
}

// divisible reports whether a split would relieve a range's leader. It makes joined load about three times as costly,
// which only a pool of twice as many stores as replicas makes up for.
func (s *spreading) divisible(t *rangeTraffic) bool {
	return t.last.Shape == vipkvpb.LoadShape_LOAD_SHAPE_SPREAD ||
		t.last.Shape == vipkvpb.LoadShape_LOAD_SHAPE_JOINED && len(s.stores) >= 2*len(t.r.Desc.GetReplicas())
}

// pieces returns into how many pieces a range is split. If there are more than stores, each store can get equally many.
func (s *spreading) pieces(t *rangeTraffic, from *load) uint32 {
	largest := slices.MaxFunc(s.options(t, from), func(a, b option) int { return cmp.Compare(a.shift, b.shift) })
	size := largePiece * s.mean
	if len(s.stores) > len(t.r.Desc.GetReplicas()) {
		size = (smallPiece*t.reads + largePiece*t.writes) / t.ofLeader() * s.mean
	}
	gap := s.of(from) - s.of(s.stores[len(s.stores)-1])
	n := max(2, math.Ceil(largest.shift/min(size, gap/3)))
	if stores := float64(len(s.stores)); n > stores {
		n = stores * math.Round(n/stores)
	}
	return uint32(min(n, piecesMax))
}
