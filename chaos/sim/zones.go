package sim

import (
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// addedStoresMax bounds the stores that a run gets with new zones.
const addedStoresMax = 3

// zoneFaults returns the classes that need Options.Zones.
func zoneFaults() []faultClass {
	return []faultClass{
		{"lose-zone", 6, (*injection).loseZone},
		{"add-zone", 3, (*injection).addZone},
	}
}

// zones assigns the stores to zones. It fails a run whose ranges do not end up spread as well as the stores allow.
type zones struct {
	c       *cluster
	of      map[proto.StoreID]string // of the stores that came with a new zone
	pending []string                 // the zones of such stores that have not started yet
	added   int                      // the number of such stores, started or not
	down    bool                     // a zone is lost now
}

// adopt gives a new store the zone that waits for one, if any.
func (z *zones) adopt(id proto.StoreID) {
	if len(z.pending) > 0 {
		z.of[id], z.pending = z.pending[0], z.pending[1:]
	}
}

// labels returns the labels of a store, with its zone if the run has zones.
func (z *zones) labels(id proto.StoreID) map[string]string {
	labels := labelsOf(id)
	if zone := z.of[id]; zone != "" {
		labels["zone"] = zone
	} else if n := z.c.o.Zones; n > 0 {
		labels["zone"] = fmt.Sprint("first-", (int(id)-1)%n)
	}
	return labels
}

// loseZone cuts the power of all stores of a zone, or cuts them off from the other stores. That lasts longer than
// deadAfter, so the placement driver rebuilds their replicas in the other zones if it can.
func (n *injection) loseZone() {
	z := n.c.zones
	if !n.require(n.c.o.Zones > 0, "the run has no zones") || !n.require(!z.down, "another zone is lost") {
		return
	}
	zone, d, byNetwork := z.labels(n.pickStore().id)["zone"], between(n.r, deadAfter+2*sec, 2*deadAfter), chance(n.r, 0.3)
	n.c.k.logf("zone %s is lost for %d ms", zone, d/ms)
	z.down = true
	n.undoAfter(d, func() { z.down = false })
	var links [][2]int
	for _, s := range n.c.remaining() {
		for _, other := range n.c.stores {
			if z.labels(s.id)["zone"] == zone && z.labels(other.id)["zone"] != zone {
				links = append(links, [2]int{int(s.id), int(other.id)}, [2]int{int(other.id), int(s.id)})
			}
		}
		if z.labels(s.id)["zone"] == zone && s.up && !byNetwork {
			s.crash(n.r.IntN(s.disk.UnsyncedBytes()+1), false)
			n.undoAfter(d, s.boot)
		}
	}
	if byNetwork {
		n.blockFor(d, links)
	}
}

// addZone lets one or two stores of a new zone join.
func (n *injection) addZone() {
	z, stores := n.c.zones, 1+n.r.IntN(2)
	if !n.require(n.c.o.Zones > 0, "the run has no zones") || !n.require(z.added+stores <= addedStoresMax, "the limit of stores is reached") {
		return
	}
	z.pending = append(z.pending, slices.Repeat([]string{fmt.Sprint("added-", z.added)}, stores)...)
	z.added += stores
	n.c.maybeAddStore()
}

// whyNotSpread returns a range whose replicas share more zones than they must, or "". It tries every set of stores that
// the range's policy allows.
func (z *zones) whyNotSpread() string {
	if z.c.o.Zones == 0 {
		return ""
	}
	leaders := z.c.leaders()
	if len(z.pending) > 0 || len(z.c.upgrade.members()) < len(z.c.remaining()) || len(leaders) == 0 || leaders[0].Range != proto.SystemRange {
		return "a store has not joined, or the system range has no leader"
	}
	var staying []proto.StoreID
	for _, s := range z.c.remaining() {
		d, err := leaders[0].store.front.member.Driver().DecommissionOf(uint64(s.id))
		if err != nil {
			return fmt.Sprintf("store %d: %v", s.id, err)
		}
		if !d.Active {
			staying = append(staying, s.id)
		}
	}
	for _, l := range leaders {
		var have []proto.StoreID
		for _, r := range l.Descriptor.Replicas {
			have = append(have, proto.StoreID(r.StoreId))
		}
		policy := z.c.policies.tenants[keys.TenantOf(l.Descriptor.Start)]
		if best := z.fewestPairs(staying, len(have), policy.GetRequire(), policy.GetLeaders()); z.pairs(have) > best {
			return fmt.Sprintf("range %d on the stores %v has %d pairs of replicas in one zone, and %d are possible",
				l.Range, have, z.pairs(have), best)
		}
	}
	return ""
}

// fewestPairs returns the lowest value of pairs for n of the stores that all have the required labels, and of which one
// has those of a leader.
func (z *zones) fewestPairs(stores []proto.StoreID, n int, require, leaders schedule.Labels) int {
	fewest := math.MaxInt
	for set := range uint(1) << len(stores) {
		var picked []proto.StoreID
		for i, id := range stores {
			if set&(1<<i) != 0 && bits.OnesCount(set) == n && require.Match(z.labels(id)) {
				picked = append(picked, id)
			}
		}
		if len(picked) == n && slices.ContainsFunc(picked, func(id proto.StoreID) bool { return leaders.Match(z.labels(id)) }) {
			fewest = min(fewest, z.pairs(picked))
		}
	}
	return fewest
}

// pairs counts the pairs of stores that are in the same zone.
func (z *zones) pairs(stores []proto.StoreID) (n int) {
	seen := map[string]int{}
	for _, id := range stores {
		zone := z.labels(id)["zone"]
		n += seen[zone]
		seen[zone]++
	}
	return n
}
