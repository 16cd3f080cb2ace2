package fair

import (
	"time"

	"github.com/vipkv/vipkv/proto"
)

const (
	// levelMin is the lowest limit, in work per second. It is a small part of what one processor can do.
	levelMin = 500
	// keptShare is the part of its throughput that a store keeps, however much a tenant suffers (I2).
	keptShare = 0.4
	// A strained tenant with rivalShare of the store's throughput is no quiet one. It may claim an equal share.
	rivalShare = 0.1
	// A tenant with heavyShare of the highest level is heavy. Pacing begins only if such tenants have done dominantShare
	// of the store's work for dominantTicks (I5).
	heavyShare, dominantShare = 0.5, 0.6
	dominantTicks             = 4
	// lighterShare is how far below the busiest tenant another one must be for its strain to count.
	lighterShare = 0.9
	// Each tick multiplies the limit by one of these factors. Their ratio lets about one tick in ten be strained.
	// raiseFast applies after calmTicks ticks without strain.
	lower, raise, raiseFast = 0.8, 1.025, 1.1
	calmTicks               = 20
	// Pacing stops after a period. If it has to begin again within periodMin, the next period is four times as long.
	periodMin, periodMax = 4 * time.Second, time.Minute
)

// Strain reports a tenant whose small commands are slow.
type Strain struct {
	Tenant    proto.TenantID
	Level     float64 // the tenant's level on its store
	Congested bool    // that store is congested
}

// load sums up one tick of a store.
type load struct {
	total float64 // work per second of all tenants
	// throughput is like total, but counts commands when they end. Unlike total, it does not leap when many callers begin
	// large commands at once.
	throughput  float64
	unpaced     float64 // work per second of the tenants that do not wait
	pacedWeight float64 // total weight of the tenants that wait
	top         proto.TenantID
	topLevel    float64 // the highest level, which is that of top
	heavy       float64 // work per second of the tenants with heavyShare of topLevel or more
}

// controller chooses the limit.
type controller struct {
	limit    float64 // 0: the store does not pace
	capacity float64 // the recent peak of load.throughput; it does not fall while a tenant is paced
	period   time.Duration
	left     float64       // the limit at the end of the last period
	until    time.Duration // the end of the current or the last period
	calm     int           // ticks since the last strain
	// dominated counts the ticks in a row in which the heavy tenants had dominantShare.
	dominated int
}

// step adjusts the limit after a tick. strains are those of this store and of others.
func (c *controller) step(now time.Duration, l load, strains []Strain) {
	victim, strained := l.victim(strains)
	if c.dominated++; l.heavy < dominantShare*l.total {
		c.dominated = 0
	}
	if l.pacedWeight == 0 { // a pause between two periods is too short to show the capacity
		c.capacity *= 0.9
	}
	c.capacity = max(c.capacity, l.throughput)
	switch {
	case c.limit == 0:
		if strained && victim.Congested && c.dominated >= dominantTicks {
			c.begin(now, max(levelMin, victim.Level), l)
		}
	case now >= c.until || l.pacedWeight == 0 && c.limit > 2*l.topLevel:
		c.left, c.limit, c.until = c.limit, 0, now
	case strained:
		c.calm = 0
		floor := max(levelMin, victim.Level)
		if victim.Level >= rivalShare*c.capacity {
			c.until = max(c.until, now+periodMin) // each pause in the pacing would cost the rival its share
		} else if l.pacedWeight > 0 {
			floor = max(floor, (keptShare*c.capacity-l.unpaced)/l.pacedWeight)
		}
		c.limit = max(floor, lower*c.limit)
	case c.calm < calmTicks:
		c.calm++
		c.limit *= raise
	default:
		c.limit *= raiseFast
	}
}

// begin begins a period. One that follows another closely goes on with its limit, and need not search for it again.
func (c *controller) begin(now time.Duration, floor float64, l load) {
	limit := lower * l.topLevel
	if c.period == 0 || now-c.until > periodMin {
		c.period = periodMin
	} else {
		c.period, limit = min(4*c.period, periodMax), min(limit, c.left)
	}
	c.limit, c.until, c.calm = max(floor, limit), now+c.period, 0
}

// victim returns the lightest strained tenant that pacing the busiest tenant could help (I3). The result is Congested
// if the store of any such tenant is.
func (l load) victim(strains []Strain) (v Strain, ok bool) {
	congested := false
	for _, s := range strains {
		if s.Tenant == l.top || s.Level >= lighterShare*l.topLevel || l.topLevel <= levelMin {
			continue
		}
		if !ok || s.Level < v.Level {
			v, ok = s, true
		}
		congested = congested || s.Congested
	}
	v.Congested = congested
	return v, ok
}
