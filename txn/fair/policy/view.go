package policy

import (
	"cmp"
	"slices"

	"github.com/vipkv/vipkv/proto"
)

const (
	// reportLife is how long the report of another store counts.
	reportLife = 1.0
	// reportedMax bounds the tenants of a report.
	reportedMax = 12
	// One tenant dominates with dominantShare of the view's work. Up to groupMax tenants dominate together if they have
	// groupShare, and the least of them asks for groupGap times as much as the next.
	dominantShare                  = 0.4
	groupMax, groupShare, groupGap = 8, 0.6, 3
	// A held tenant is taken to want heldFactor times what it gets, so that holding it back does not end its dominance.
	heldFactor = 1.5
	// Beside a dominant tenant, a busy one with heavyShare of its work for each weight is heavy too.
	heavyShare = 0.25
	// A store that gets less than nearShare of the log entries of this store's busiest follower is not harmed by this one.
	nearShare = 0.25
)

// Report is what a store tells those with which it shares ranges.
type Report struct {
	Asked float64 // work per second of all tenants
	Light float64 // the activity of its light tenants; see commandCredit
	// Harmed and Uneasy describe the light tenants (see harmScore). Probing: see fastestWrite.
	Harmed, Uneasy, Probing bool
	Tenants                 []Demand // those that ask for most
}

// valid reports whether all figures are in range. It fails for NaN.
func (r *Report) valid() bool {
	inRange := func(figures ...float64) bool {
		return !slices.ContainsFunc(figures, func(x float64) bool { return !(x >= 0 && x < 1e15) })
	}
	return inRange(r.Asked, r.Light) && !slices.ContainsFunc(r.Tenants, func(d Demand) bool {
		return !inRange(d.Weight, d.Asked, d.Done, d.Hidden, d.Wanting, d.Running) || d.Busy && d.Weight < 1e-3
	})
}

// peer is another store that has reported lately.
type peer struct {
	id proto.StoreID
	Report
	at   float64
	sent float64 // bytes of log entries that this store has sent to it, fading with rateTime
}

// Hear records the report of another store, to which this one has sent so many bytes of log entries since its last report.
// It ignores a report with figures that are out of range. It reports whether harm has begun on that store.
func (s *Store) Hear(now float64, from proto.StoreID, r Report, sentBytes float64) (harmBegins bool) {
	if !r.valid() {
		return false
	}
	r.Tenants = r.Tenants[:min(len(r.Tenants), reportedMax)]
	at, found := slices.BinarySearchFunc(s.peers, from, func(p peer, id proto.StoreID) int { return cmp.Compare(p.id, id) })
	if !found {
		s.peers = slices.Insert(s.peers, at, peer{id: from, at: now})
		sentBytes = 0 // they were sent during a silence of unknown length, and would dwarf those of the other peers
	}
	p := &s.peers[at]
	harmBegins = r.Harmed && !p.Harmed
	p.Report, p.sent, p.at = r, decay(p.sent, now-p.at, rateTime)+sentBytes, now
	return harmBegins
}

// view sums up the load of a store and of its peers.
type view struct {
	Report             // without Tenants
	members  []*member // the tenants that some store has named; those that ask for most come first
	byTenant map[proto.TenantID]*member
}

// member is a tenant in a view.
type member struct {
	Demand
	wantingHere   float64
	busyElsewhere bool
	heavy         bool
	limit         Limit
}

// partHere returns the part of the tenant's limit that goes to this store. It follows the queues.
func (m *member) partHere() float64 { return (m.wantingHere + 1) / (m.Wanting + 1) }

// claim returns the work per second by which the tenant's dominance is judged.
func (m *member) claim() float64 {
	if m.Held {
		return heldFactor * m.Asked
	}
	return m.Asked
}

// add adds the figures of o, times a factor.
func (d *Demand) add(o *Demand, factor float64) {
	d.Asked, d.Done, d.Hidden = d.Asked+factor*o.Asked, d.Done+factor*o.Done, d.Hidden+factor*o.Hidden
	d.Wanting, d.Running = d.Wanting+factor*o.Wanting, d.Running+factor*o.Running
	d.Busy, d.Pressing, d.Held = d.Busy || o.Busy, d.Pressing || o.Pressing, d.Held || o.Held
}

func (v *view) add(d *Demand, factor float64) *member {
	m := v.byTenant[d.Tenant]
	if m == nil {
		m = &member{Demand: Demand{Tenant: d.Tenant}}
		v.byTenant[d.Tenant], v.members = m, append(v.members, m)
	}
	m.Weight = max(m.Weight, d.Weight)
	m.Demand.add(d, factor)
	return m
}

// viewOfPeers returns the view without this store. However many peers there are, together they count as much as the two
// busiest ones: a store carries about that much for others. So a tenant that fills three stores of a hundred dominates there.
func (s *Store) viewOfPeers(now float64) *view {
	s.peers = slices.DeleteFunc(s.peers, func(p peer) bool { return now-p.at > reportLife })
	var first, second, all, sentMax float64
	for i := range s.peers {
		p := &s.peers[i]
		first, second = max(first, p.Asked), max(second, min(first, p.Asked))
		all, sentMax = all+p.Asked, max(sentMax, p.sent)
	}
	factor := 1.0
	if all > 0 {
		factor = (first + second) / all
	}
	v := &view{Report: Report{Asked: first + second}, byTenant: map[proto.TenantID]*member{}}
	for i := range s.peers {
		p := &s.peers[i]
		for j := range p.Tenants {
			m := v.add(&p.Tenants[j], factor)
			m.busyElsewhere = m.Busy
		}
		if len(s.peers) <= 2 || p.sent > nearShare*sentMax {
			fresh := now-p.at < harmLife
			v.Light, v.Probing = v.Light+p.Light, v.Probing || fresh && p.Probing
			v.Harmed, v.Uneasy = v.Harmed || fresh && p.Harmed, v.Uneasy || fresh && p.Uneasy
		}
	}
	return v
}

// addOwn completes the view with this store's report.
func (v *view) addOwn(r *Report) {
	v.Asked, v.Light = v.Asked+r.Asked, v.Light+r.Light
	v.Harmed, v.Uneasy = v.Harmed || r.Harmed, v.Uneasy || r.Uneasy
	for i := range r.Tenants {
		v.add(&r.Tenants[i], 1).wantingHere = r.Tenants[i].Wanting
	}
	slices.SortStableFunc(v.members, func(a, b *member) int { return cmp.Compare(b.claim(), a.claim()) })
}

// markHeavy marks the heavy tenants, and returns them (I1).
func (v *view) markHeavy() (heavy []*member) {
	total := v.Asked
	for _, m := range v.members {
		total += m.claim() - m.Asked
	}
	var sum, level float64 // of the busy tenants so far; level is the highest claim for each weight
	count := 0
	for i, m := range v.members {
		if !m.Busy || m.Asked == 0 {
			continue
		}
		sum, level, count = sum+m.claim(), max(level, m.claim()/m.Weight), count+1
		if count > groupMax {
			break
		}
		if count == 1 && sum > dominantShare*total || v.standsOut(i) && sum > groupShare*total {
			for j, m := range v.members {
				if m.heavy = m.Busy && (j <= i || m.claim()/m.Weight >= heavyShare*level); m.heavy {
					heavy = append(heavy, m)
				}
			}
			break
		}
	}
	return heavy
}

// standsOut reports whether the member with the given index asks for groupGap times as much as the next, and as any light
// one. A held one is compared with busy ones only, because its rests slow it down and speed up the light ones.
func (v *view) standsOut(i int) bool {
	m := v.members[i]
	if !m.Held && slices.ContainsFunc(v.members[:i], func(above *member) bool { return !above.Busy }) {
		return false
	}
	for _, next := range v.members[i+1:] {
		if next.Busy || !m.Held {
			return m.claim() >= groupGap*next.claim()
		}
	}
	return true
}

// addRanked adds a tenant to a list of at most reportedMax, which is sorted by Asked, the greatest first.
func addRanked(list []Demand, d *Demand) []Demand {
	at := len(list)
	for at > 0 && list[at-1].Asked < d.Asked {
		at--
	}
	if at == reportedMax {
		return list
	}
	return slices.Insert(list[:min(len(list), reportedMax-1)], at, *d)
}
