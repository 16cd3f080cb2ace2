package policy

import (
	"math"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

// A member of a crowd whose queue happens to be short would pass for quiet. It would then never queue again, and the others would
// give way to it. So members are known by their work.

const (
	// A member does at least memberWork of the average one's work for its weight.
	memberWork = 0.75
	// To become one, a tenant also needs memberShare of the average presence, and memberPresence, which no single caller has.
	memberShare, memberPresence = 0.65, 1.5
	// While the store stalls, members do as little as quiet tenants. So a new one also needs peakShare of the most that they have
	// done in about peakLife.
	peakShare, peakLife = 0.4, 30.0
	// One slow tenant must not keep others loud after a stall. So a spread crowd queues only if queuedShare of its members do.
	queuedShare = 0.25
	// Some members always fall short of these by chance. So the gate does not close for a tenant with likeShare of the average.
	likeShare = 0.55
	// Members that are held back may do less than a quiet tenant. A tenant then stays like them only if it does about the same.
	// It cannot become so, or the gate would open as soon as it has slowed them to the rate of the tenant that it protects.
	heldLikeMin, heldLikeMax = 0.85, 1.5
	// Among many members, one always looks different. So a tenant saves up the time in which it is like the members, up to
	// likeTimeMax, and spends it while it is not. With more than likeTimeMin, it neither closes the gate nor keeps it closed.
	likeTimeMin, likeTimeMax = 1.0, 6.0
)

// crowd is the sum of a store's loud tenants. It is empty unless they are many, and their commands queue.
type crowd struct {
	Demand
	members      float64
	peak, peakAt float64 // the work per second for each weight; see peakShare
}

func (c *crowd) update(now float64, tenants []*Usage) {
	*c = crowd{peak: c.peak * math.Exp((c.peakAt-now)/peakLife), peakAt: now}
	for _, u := range tenants {
		if now < u.loudUntil && !u.reserved {
			c.add(u.Demand)
			c.members++
		}
	}
	if c.members <= dominantMax || c.Presence < c.members*memberPresence {
		c.Demand, c.members = Demand{}, 0
		return
	}
	c.peak = max(c.peak, c.Done/c.Weight)
}

// includes reports whether a tenant is a member. On an overrun node, its presence does not matter.
func (c *crowd) includes(now float64, u *Usage, overrun bool) bool {
	if u.Done*c.Weight <= memberWork*c.Done*u.Weight {
		return false
	}
	queues := overrun || u.Presence > max(memberPresence, memberShare*c.Presence/c.members)
	return now < u.loudUntil || queues && u.Done > peakShare*c.peak*u.Weight
}

// usualDemand returns the mean demand of the loud tenants of this store and its peers, or 0 if they are too few for a crowd.
// The peers count because a crowd's callers gather at the slowest leader, so that its members look quiet at the others.
func (s *Store) usualDemand(now float64, tenants []*Usage, elsewhere map[proto.TenantID]float64) (_ Demand, queues bool) {
	loud, count := []Demand(nil), float64(len(elsewhere))
	for _, p := range s.peers {
		loud = append(loud, p.Loud...)
	}
	for _, u := range tenants {
		if now < u.loudUntil && !u.reserved {
			loud = append(loud, u.Demand)
			if _, counted := elsewhere[u.Tenant]; !counted {
				count++
			}
		}
	}
	if count <= dominantMax {
		return Demand{}, false
	}
	all := sum(loud)
	queued := float64(len(slices.DeleteFunc(loud, func(d Demand) bool { return d.Presence <= quietPresence })))
	return Demand{Weight: all.Weight / count, Done: all.Done / count}, all.Presence > quietPresence*count && queued >= queuedShare*count
}

// staysInCrowd reports whether a loud tenant still does the usual work, together with its work elsewhere.
// A crowd that is spread over several stores may have too few members on each to be one there, and their leaders move.
func staysInCrowd(now float64, u *Usage, elsewhere float64, usual Demand) bool {
	if now >= u.loudUntil && (elsewhere == 0 || u.Presence <= memberPresence) {
		return false
	}
	work, due := u.Done+elsewhere, usual.Done*u.Weight/usual.Weight
	return work > memberWork*due && work < heldLikeMax*due
}

// resembles reports whether a tenant may belong to a crowd whose members do the usual work. It is called once in each tick.
// A member whose ranges have several leaders may look quiet to each, so its parts elsewhere count too.
func (c *crowd) resembles(u *Usage, elsewhere Demand, usual float64, held bool) bool {
	work := u.Done + elsewhere.Done
	alike := work > likeShare*usual && (u.Presence+elsewhere.Presence)*c.members >= likeShare*c.Presence
	if held {
		alike = work > heldLikeMin*usual && work < heldLikeMax*usual && u.likeTime > 0
	}
	if alike = usual > 0 && (alike || u.loud); alike {
		u.likeTime = min(u.likeTime+Tick, likeTimeMax)
	} else {
		u.likeTime = max(u.likeTime-Tick, 0)
	}
	return alike && !held || u.likeTime > likeTimeMin
}
