package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Event records that an operator began or ended. The driver logs it.
type Event struct {
	Range proto.RangeID
	Kind  Kind
	Text  string
	Steps string // what the operator does
}

func (e Event) String() string { return fmt.Sprintf("range %d: %s: %s", e.Range, e.Kind, e.Text) }

// Planner begins, advances and cancels operators, tick by tick.
type Planner struct {
	cfg     Config
	tick    uint64
	ops     []*operator              // sorted by range id (I5)
	backoff map[proto.RangeID]uint64 // the tick at which each range may retry after a timeout
	notes   map[proto.RangeID]string // see Note
	view    *view                    // the cluster of the last Tick
	events  []Event                  // collected for the result of the next Tick

	held   map[proto.RangeID]uint64 // the tick until which balancing leaves each range alone; see hold
	pinned map[proto.RangeID]uint64 // likewise for respread, after an administrator's move
	apart  map[proto.RangeID]uint64 // likewise for gather
	rounds int                      // number of calls of Tick

	divisions    map[proto.RangeID]*division
	mergeRetries map[proto.RangeID]mergeRetry // by the right-hand range

	respreadFrom int // the position in Cluster.Ranges at which respread continues

	traffic traffic // the reported load

	// The state of balancing. tried and triedBytes are the stores that have had their turn as the source of moves.
	window            []*Range     // see moveWindow
	byStore           []candidates // for each of view.loads; nil until it is needed
	samples           uint64       // see sample
	effort            int          // what is left of effortPerTick
	tried, triedBytes map[proto.StoreID]bool

	fills map[proto.RangeID]*fill // see Scatter
}

// New returns a planner without operators. It panics if Validate refuses the config.
func New(cfg Config) *Planner {
	if err := cfg.Validate(); err != nil {
		panic(err)
	}
	return &Planner{
		cfg: cfg, backoff: map[proto.RangeID]uint64{}, notes: map[proto.RangeID]string{},
		view: newView(&cfg, &Cluster{}, nil), held: map[proto.RangeID]uint64{}, pinned: map[proto.RangeID]uint64{},
		apart: map[proto.RangeID]uint64{}, tried: map[proto.StoreID]bool{}, triedBytes: map[proto.StoreID]bool{},
		divisions: map[proto.RangeID]*division{}, mergeRetries: map[proto.RangeID]mergeRetry{}, fills: map[proto.RangeID]*fill{},
	}
}

// Tick advances the time by one tick, ends operators that are done or must be cancelled, and begins new ones. It
// examines all ranges, which is expensive. While BusyRanges is 0 and the cluster is unchanged, the caller may call Skip
// instead.
func (p *Planner) Tick(c *Cluster) []Event {
	p.tick++
	p.rounds++
	p.view = newView(&p.cfg, c, p.view.rules)
	p.notes = map[proto.RangeID]string{}
	p.advance(c)
	for id, until := range p.backoff {
		if until <= p.tick {
			delete(p.backoff, id)
		}
	}
	maps.DeleteFunc(p.held, func(_ proto.RangeID, until uint64) bool { return until <= p.tick })
	maps.DeleteFunc(p.pinned, func(_ proto.RangeID, until uint64) bool { return until <= p.tick })
	maps.DeleteFunc(p.apart, func(_ proto.RangeID, until uint64) bool { return until <= p.tick })
	maps.DeleteFunc(p.divisions, func(_ proto.RangeID, d *division) bool { return d.until <= p.tick })
	p.repair()
	p.drainLeaders(c)
	p.respread(c)
	p.expireTraffic()
	groups := p.weighGroups(c)
	p.balanceLoad(c)
	p.endDivisions(groups)
	p.gather(c, groups)
	p.scatter(c)
	p.balance(c)
	p.balanceGroups(c, groups)
	p.merge(c)
	for _, o := range p.ops {
		if r := c.rangeByID(o.rangeID); r != nil {
			p.noteOperator(o, r)
		}
	}
	events := p.events
	p.events = nil
	return events
}

// Skip advances the time by one tick without any decision.
func (p *Planner) Skip() { p.tick++ }

// BusyRanges counts the running operators and the ranges that are backing off after a timeout. While the count is above
// 0, the caller must call Tick and not Skip.
func (p *Planner) BusyRanges() int { return len(p.ops) + len(p.backoff) }

// Note describes the running operator of a range, or the reason why a needed change is not made. Administrators see it.
// It is empty if the range has no operator and needs no change.
func (p *Planner) Note(id proto.RangeID) string { return p.notes[id] }

// RangesWithOperator lists the ranges with a running operator, in the order of their ids.
func (p *Planner) RangesWithOperator() (ids []proto.RangeID) {
	for _, o := range p.ops {
		ids = append(ids, o.rangeID)
	}
	return ids
}

// Step returns the request that the leader of r should carry out now, or nil. The driver calls it for each heartbeat of
// that leader.
func (p *Planner) Step(r *Range) *internalpb.AdminRangeRequest {
	i, ok := p.find(r.ID())
	if !ok {
		return nil
	}
	o := p.ops[i]
	if !p.advanceOne(o, r) {
		p.ops = slices.Delete(p.ops, i, i+1)
		return nil
	}
	req, _ := o.request(r, p.view)
	return req
}

// find returns the index of a range's operator in p.ops, and whether the range has an operator. If it has none, the
// index is the position at which to insert one.
func (p *Planner) find(id proto.RangeID) (int, bool) {
	return slices.BinarySearchFunc(p.ops, id, func(o *operator, id proto.RangeID) int {
		return cmp.Compare(o.rangeID, id)
	})
}

// busy reports whether a range has an operator or is backing off after a timeout.
func (p *Planner) busy(id proto.RangeID) bool {
	if _, backingOff := p.backoff[id]; backingOff {
		return true
	}
	_, ok := p.find(id)
	return ok
}

// advance advances all operators, and ends those that are done, cancelled or timed out.
func (p *Planner) advance(c *Cluster) {
	keep := p.ops[:0]
	for _, o := range p.ops {
		r := c.rangeByID(o.rangeID)
		if r == nil {
			p.event(o, "cancelled: the range is gone")
			continue
		}
		if !p.advanceOne(o, r) {
			continue
		}
		if timedOut := o.checkProgress(r, p.tick, &p.cfg); timedOut {
			fault.Reached("operator-timed-out")
			p.event(o, "timed out: "+o.steps[o.current].String())
			p.backoff[o.rangeID] = p.tick + p.cfg.RetryTicks
			continue
		}
		keep = append(keep, o)
		p.view.countOperator(o, r)
	}
	clear(p.ops[len(keep):])
	p.ops = keep
}

// advanceOne advances an operator. It returns false if the operator is done or was cancelled.
func (p *Planner) advanceOne(o *operator, r *Range) bool {
	finished, cancelReason := o.advance(r, p.tick)
	if cancelReason == "" && !finished {
		cancelReason = cmp.Or(p.view.transferBlocked(o, r), p.view.needlessRepair(o, r), p.view.scatterBlocked(o, r))
		for _, store := range o.targets() {
			if p.view.state(store) == Lost {
				cancelReason = fmt.Sprintf("store %d is lost", store)
			} else if l := p.view.load(store); o.addsTo(store) && !p.view.mayHold(r, l) && !r.joint() {
				cancelReason = p.view.misplacedText(r, l)
			}
		}
	}
	switch {
	case cancelReason != "":
		fault.Reached("operator-cancelled")
		p.event(o, "cancelled: "+cancelReason)
		return false
	case finished:
		p.event(o, "done")
		return false
	}
	return true
}

func (p *Planner) event(o *operator, text string) {
	p.events = append(p.events, Event{Range: o.rangeID, Kind: o.kind, Text: text, Steps: o.describeSteps()})
}

// begin starts an operator, and updates the stores' loads as if it had already finished.
func (p *Planner) begin(o *operator, r *Range) {
	o.beganTick, o.progressTick = p.tick, p.tick
	i, _ := p.find(o.rangeID)
	p.ops = slices.Insert(p.ops, i, o)
	p.view.countOperator(o, r)
	p.event(o, "begun: "+o.reason)
}

// note sets the range's note (see Note), unless text is empty.
func (p *Planner) note(r *Range, text string) {
	if text != "" {
		p.notes[r.ID()] = text
	}
}

// noteOperator appends a description of the operator's current step to the range's note. If the step has to wait, the
// description includes the reason.
func (p *Planner) noteOperator(o *operator, r *Range) {
	text := string(o.kind) + ": "
	if before := p.notes[o.rangeID]; before != "" {
		text = before + "; " + text
	}
	if o.current < len(o.steps) {
		text += o.steps[o.current].String()
		if _, blocker := o.request(r, p.view); blocker != "" {
			text += " (" + blocker + ")"
		}
	}
	p.notes[o.rangeID] = text + ": " + o.reason
}

// repair plans repairs for the ranges that need one, the most urgent level first. In each level it examines at most
// ChecksPerTick ranges. If a level has more, each call examines the next ones, because ranges that cannot be repaired
// would otherwise starve the ranges after them.
func (p *Planner) repair() {
	for _, level := range p.triage() {
		first := 0
		if len(level) > p.cfg.ChecksPerTick {
			first = p.rounds * p.cfg.ChecksPerTick % len(level)
		}
		for i := range level {
			r := level[(first+i)%len(level)]
			if _, running := p.find(r.ID()); running {
				continue
			}
			if i >= p.cfg.ChecksPerTick {
				p.notes[r.ID()] = "waits for its turn: many ranges need repair"
				continue
			}
			p.repairOne(r)
		}
	}
}

func (p *Planner) repairOne(r *Range) {
	o, note := p.planRepair(r)
	p.note(r, note)
	if o == nil {
		return
	}
	if until, backingOff := p.backoff[o.rangeID]; backingOff {
		p.note(r, fmt.Sprintf("%s: the last attempt timed out or was cancelled; the next begins in %d ticks",
			o.kind, until-p.tick))
		return
	}
	p.begin(o, r)
}

// triage groups the ranges that need repair by urgency. The most urgent group comes first: the system range, then those
// that one more failure would stop, then the others that lack a live voter. Within these two, fewer live voters come
// first. Ranges that only wait for a better place follow. Ranges without a live leader come last, because nothing can be
// done for them now.
func (p *Planner) triage() [][]*Range {
	const counts = 6 // 0 to 5 live voters
	const endangered, reduced, misplaced, leaderless = 1, 1 + counts, 1 + 2*counts, 2 + 2*counts
	levels := make([][]*Range, leaderless+1)
	for _, r := range p.view.unhealthy {
		live, all, _ := p.view.countLive(r, inOldHalf)
		level := misplaced
		switch {
		case !p.view.hasLiveLeader(r):
			level = leaderless
		case r.ID() == proto.SystemRange:
			level = 0
		case live <= all/2+1:
			level = endangered + min(live, counts-1)
		case live < p.view.wanted(r):
			level = reduced + min(live, counts-1)
		}
		levels[level] = append(levels[level], r)
	}
	return levels
}
