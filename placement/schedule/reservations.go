package schedule

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// reservableShare is the part of the nodes' capacity that tenants can reserve. The rest allows for the uneven load that
// balancing tolerates.
const reservableShare = 0.8

// Reservation is the rate that a tenant has reserved, and where its ranges belong.
type Reservation struct {
	Units    uint64 // request units a second
	Replicas int
	Require  Labels
}

// Commitment is the sum of the reservations that only a certain set of stores can carry.
type Commitment struct {
	Require Labels // selects the stores
	Units   uint64
	// Nodes counts the stores that are neither lost nor leaving, and Needed how many carry the Units with one of them lost.
	Nodes, Needed int
	// Measured is false if none of the stores has reported its capacity. Needed then counts only the replicas.
	Measured bool
}

// Short reports whether the reservations lack nodes.
func (c Commitment) Short() bool { return c.Needed > c.Nodes }

// String says what the reservations need.
func (c Commitment) String() string {
	nodes := "shared nodes"
	if len(c.Require) > 0 {
		nodes = "nodes with " + c.Require.String()
	}
	return fmt.Sprintf("reservations of %d request units a second need %d %s, so that one may fail", c.Units, c.Needed, nodes)
}

// Commitments compares the reservations of one pool with the stores of that pool. The first result is that of the whole
// pool. Policies can confine tenants to a part of it, such as a region, so a result for each such part follows.
func Commitments(pool string, reservations []Reservation, stores []StoreLoad) []Commitment {
	whole, parts := Labels{}, map[string]Labels{}
	if pool != "" {
		whole[PoolLabel] = pool
	}
	for _, r := range reservations {
		if len(r.Require) > len(whole) {
			parts[r.Require.String()] = r.Require
		}
	}
	all := []Commitment{commitment(whole, reservations, stores)}
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		all = append(all, commitment(parts[name], reservations, stores))
	}
	return all
}

// commitment counts each unit as a small put, which also loads the followers. Balancing gives all stores the same load, so
// the smallest one sets the capacity of each.
func commitment(require Labels, reservations []Reservation, stores []StoreLoad) Commitment {
	c := Commitment{Require: require}
	var load, capacity float64
	for _, r := range reservations {
		if require.Match(r.Require) {
			c.Units, c.Needed = c.Units+r.Units, max(c.Needed, r.Replicas)
			load += float64(r.Units) * (1 + followerShare*float64(r.Replicas-1))
		}
	}
	for _, s := range stores {
		if s.State == Lost || s.Leaving || !require.Match(s.Labels) {
			continue
		}
		c.Nodes++
		if s.Capacity > 0 && (!c.Measured || s.Capacity < capacity) {
			capacity, c.Measured = s.Capacity, true
		}
	}
	if c.Measured {
		const roundingError = 1e-9
		c.Needed = max(c.Needed, 1+int(min(math.Ceil(load/(reservableShare*capacity)-roundingError), math.MaxInt32-1)))
	}
	return c
}
