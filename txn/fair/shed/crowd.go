package shed

const (
	// A tenant's presence is the mean number of its calls that wait or run. It is loud from loudPresence on, and quiet below
	// quietPresence, which is more than one caller that never pauses has.
	loudPresence, quietPresence = 4, 1.5
	// Quiet tenants are active if their presence, plus callCredit for each call in a second, reaches activeMin. As in package
	// policy, that takes about 50 fast calls a second. They stay active down to a third of it, because a crowd slows
	// their callers down outside the node too.
	callCredit, activeMin = 0.015, 0.75
	// Loud tenants are a crowd if there are at least crowdMin on a node, and all others have at most restShare of the presence.
	// Tenants of all sizes are none, because their callers would all wait for the sake of the smallest.
	crowdMin, restShare = 2, 0.05
	// Nor are they a crowd if one has over loudestShare of their presence. Package policy holds that one back.
	loudestShare = 0.75
	// The crowd's limit falls until its calls take crowdFactor times those of a calm node, or its rate has fallen to keptMax of
	// what it was. Below keptMin, the limit rises again.
	crowdFactor, keptMin, keptMax = 3, 0.74, 0.8
	crowdLimitMin, crowdStep      = 8, 1.3
	// The limit begins at no less than firstShare of the running calls. A deeper cut can take most of the rate at once.
	// Only long waits raise it further, because a rate that is still low there has another cause, such as compactions.
	firstShare = 0.17
	// The limit is lifted for liftTime if the crowd's calls wait for crowdWaitMax in two sweeps, or for grownWaitMax after its presence
	// has grown by growthMax. Callers that wait add to the presence too, as they gather here from their clients and from other nodes.
	growthMax, grownWaitMax, crowdWaitMax, liftTime = 4, 0.1, 0.3, 30.0
	// Shed calls lift it for briefLift, because one stall sheds some too. If more are shed after that and within liftTime, they
	// lift it for liftTime.
	briefLift = 2.0
	// heardLife is how long another node's word of its quiet tenants counts.
	heardLife = 1.0
)

// census sums up the tenants' served calls in one sweep.
type census struct {
	loud                       int
	loudPresence, restPresence float64
	loudest, quietActivity     float64
	// The loud tenants' calls: how many end in a second, and how many wait and run on average.
	rate, waiting, running float64
}

// add adds a tenant, given the span of its sums.
func (c *census) add(d *demand, span float64) {
	switch presence := (d.waited + d.took) / span; {
	case presence >= loudPresence:
		c.loud, c.loudPresence, c.rate = c.loud+1, c.loudPresence+presence, c.rate+d.served/span
		c.loudest = max(c.loudest, presence)
		c.waiting, c.running = c.waiting+d.waited/span, c.running+d.took/span
	case presence < quietPresence:
		c.quietActivity += presence + callCredit*d.served/span
		fallthrough
	default:
		c.restPresence += presence
	}
}

// waits reports whether the loud tenants' calls wait for longer than the given time on average.
func (c *census) waits(time float64) bool { return c.waiting > time*c.rate }

// crowd lowers the limit while many loud tenants, none of which dominates, slow down quiet ones. Their calls then wait at
// the limit, which quiet ones pass, instead of at every hop. That costs them a part of their rate, because batches shrink.
//
// This is right only for callers that wait for their answers. A load that arrives at its own rate would pile up, and be shed
// although the node could serve it. Such a load shows by its growing presence, and the limit is then lifted (I6).
type crowd struct {
	off   bool    // see Node.GuardQuiet
	limit float64 // 0: none
	// The crowd's rate and presence before the limit was set.
	freeRate, presence float64

	quietHere   bool    // this node has active quiet tenants
	heardUntil  float64 // until when another node has
	liftedUntil float64
	warnedUntil float64 // liftTime after the last brief lift has begun
	last        census
}

// sweep sets the limit for the time until the next sweep. base is the time of a call on a calm node.
func (g *crowd) sweep(now float64, c census, base float64, shedding bool) {
	last := g.last
	g.last, g.quietHere = c, c.quietActivity >= activeMin || g.quietHere && c.quietActivity >= activeMin/3
	isCrowd := func(c *census) bool {
		return c.loud >= crowdMin && c.restPresence <= restShare*c.loudPresence && c.loudest <= loudestShare*c.loudPresence
	}
	guards := g.quietHere || last.quietActivity >= activeMin || now < g.heardUntil
	pilesUp := c.loudPresence > growthMax*g.presence && c.waits(grownWaitMax) || c.waits(crowdWaitMax) && last.waits(crowdWaitMax)
	switch {
	case shedding && now >= max(g.warnedUntil, g.liftedUntil):
		g.limit, g.liftedUntil, g.warnedUntil = 0, now+briefLift, now+liftTime
	case now < g.warnedUntil-liftTime+briefLift:
	case shedding || g.limit > 0 && pilesUp:
		g.limit, g.liftedUntil = 0, now+liftTime
	case !guards || g.off || now < g.liftedUntil || !isCrowd(&c) && !isCrowd(&last):
		g.limit = 0
	case !isCrowd(&c) || !isCrowd(&last):
	case g.limit == 0:
		if fits := crowdFactor * base * c.rate; fits < c.running {
			g.freeRate, g.presence = max(c.rate, last.rate), max(c.loudPresence, last.loudPresence)
			g.limit = max(fits, 2*limitMin, firstShare*c.running)
		}
	case c.waits(queueTime):
		g.limit = min(2*g.limit, limitMax)
	case c.rate < keptMin*g.freeRate:
		g.limit = min(g.limit*crowdStep, max(crowdFactor*base*g.freeRate, 2*limitMin, firstShare*c.loudPresence))
	case c.rate > keptMax*g.freeRate:
		g.limit = max(g.limit/crowdStep, crowdFactor*base*c.rate, crowdLimitMin)
	}
}

// HasQuiet reports whether quiet tenants are active on this node. The nodes that share ranges with it should then call
// HearQuiet, because their load slows these tenants too.
func (n *Node) HasQuiet(now float64) bool { return n.crowd.quietHere && now < n.sweptAt+2*sweepTime }

// HearQuiet records that another node HasQuiet.
func (n *Node) HearQuiet(now float64) { n.crowd.heardUntil = now + heardLife }

// GuardQuiet says whether a crowd may be slowed down for the sake of quiet tenants. At first it may.
func (n *Node) GuardQuiet(on bool) { n.crowd.off = !on }

// room returns how many calls may run.
func (n *Node) room() float64 {
	if n.crowd.limit > 0 {
		return min(n.limit.value, n.crowd.limit)
	}
	return n.limit.value
}
