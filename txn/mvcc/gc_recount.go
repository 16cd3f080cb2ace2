package mvcc

import (
	"maps"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// While a hold keeps a range from being collected, a Count adds to its previous result, and visits only the keys that were
// written since. It then misses values and ids that have expired without a write, and versions that a redaction has removed.
// So it starts afresh when much has expired, and whenever the hold has lasted twice as long as at the last time. All those
// counts together cost twice as much as the last.

// recountRowsMax is the number of rows up to which each Count starts afresh.
const recountRowsMax = 500

// series is what a Count needs to continue from a result.
type series struct {
	collected, after safepoint.Points // what all counts of the series have in common
	began            proto.Timestamp  // the highest safe point of the first
	afreshAt         proto.Timestamp  // the safe point from which a count starts afresh; 0: any
	at               safepoint.Points // Count.At
	floor            uint64           // Count.Floor
	expiring         expiring         // the counted values that had not expired yet
}

// collectedUpTo returns the timestamp after which a part's versions must be visited.
func (c Count) collectedUpTo(p safepoint.Part, state *internalpb.RangeState) proto.Timestamp {
	if expiring(p.Expiring).needsFullScan(c.At.Of(p.First).Physical(), uint64(max(0, state.Bytes))) {
		return 0
	}
	return p.Collected
}

// begin returns the result to which the count adds, and the state from which it continues, which is empty if it starts afresh.
func (c Count) begin(parts []safepoint.Part, state *internalpb.RangeState) (g *Garbage, from series) {
	g = &Garbage{ByTenant: map[proto.TenantID]GarbageBytes{},
		series: series{after: c.After, began: c.At.Max(), at: c.At, floor: c.Floor}}
	for _, p := range parts {
		next := proto.Timestamp(0) // not counted
		if c.At.Of(p.First) != 0 {
			next = c.collectedUpTo(p, state) + 1
		}
		g.collected = g.collected.Append(p.First, next)
	}
	before := c.Before
	if before == nil || !slices.Equal(before.collected, g.collected) || !slices.Equal(before.after, c.After) ||
		c.Floor < before.floor || safepoint.Zip(before.at, c.At, excess).Max() > 0 {
		return g, series{}
	}
	g.began = before.began
	live := state.Bytes
	for _, n := range before.ByTenant {
		live -= n.All
	}
	if c.At.Max() >= before.afreshAt || before.expiring.needsFullScan(c.At.Max().Physical(), uint64(max(0, live))) {
		return g, series{}
	}
	g.ByTenant, g.afreshAt, g.Due, g.Continued = maps.Clone(before.ByTenant), before.afreshAt, before.afreshAt, true
	for _, e := range before.expiring {
		g.expiring = append(g.expiring, gproto.CloneOf(e))
	}
	return g, before.series
}

// excess returns by how much a lies above b, or 0.
func excess(a, b proto.Timestamp) proto.Timestamp { return a - min(a, b) }

// end decides, after a count that has started afresh, when the next one does.
func (g *Garbage) end() {
	if now := g.at.Max(); !g.Continued && g.Rows > recountRowsMax {
		g.afreshAt = now + (now - g.began)
	}
}
