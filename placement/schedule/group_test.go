package schedule

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const chatTenants, chatRanges, chatLoad = 200, 73, 20_000

// chatSim is a loadSim with the shape of the chat benchmark. The size and the load of a tenant are inversely proportional
// to its rank. The ranges have equal sizes, and only a tenant that is larger than a range is cut, so the largest
// tenants form chains with half of the load.
type chatSim struct {
	*loadSim
	weights    []float64   // each tenant's part of total
	ordered    []*simRange // in key order, without the system range
	total      float64
	writeShare float64
}

// chatKey returns the key at a position: the index of a tenant, plus a fraction of its keys.
func chatKey(tenant int, fraction float64) []byte {
	key := keys.TenantPrefix(proto.TenantID(tenant + 10))
	if b := byte(fraction * 256); b > 0 {
		key = append(key, b)
	}
	return key
}

func chatPosition(key []byte) float64 {
	if len(key) == 0 {
		return chatTenants
	}
	position := float64(keys.TenantOf(key) - 10)
	if insideTenant(key) {
		position += float64(key[keys.TenantLength]) / 256
	}
	return position
}

func newChatSim(t *testing.T, seed uint64, stores int, total, writeShare float64) *chatSim {
	s := &chatSim{loadSim: newLoadSim(t, seed, stores, chatRanges+1), total: total, writeShare: writeShare}
	sum := 0.0
	for rank := range chatTenants {
		sum += 1 / float64(rank+1)
	}
	for rank := range chatTenants {
		s.weights = append(s.weights, 1/float64(rank+1)/sum)
	}
	s.ordered = slices.Clone(s.ranges[1:])
	before, tenant := s.ranges[0], 0
	for i, passed := 0, 0.0; i < chatRanges; i++ {
		at := float64(i) / chatRanges
		for ; passed+s.weights[tenant] <= at; tenant++ {
			passed += s.weights[tenant]
		}
		key := chatKey(tenant, 0)
		if s.weights[tenant] > 1.0/chatRanges {
			key = chatKey(tenant, (at-passed)/s.weights[tenant])
		}
		s.setSpan(before, before.Desc.Start, key)
		before = s.ordered[i]
		s.setSpan(before, key, nil)
	}
	s.amend = func(c *Cluster) {
		for _, r := range s.ordered {
			c.Consecutive = append(c.Consecutive, &r.Range)
		}
	}
	s.splitAt = func(r *simRange, key []byte) {
		s.addRange(uint64(len(s.ranges) + 1))
		right := s.ranges[len(s.ranges)-1]
		right.Desc, right.Leader = gproto.Clone(r.Desc).(*internalpb.Descriptor), proto.StoreID(r.Desc.Replicas[s.rng.IntN(3)].StoreId)
		right.Desc.RangeId = uint64(len(s.ranges))
		s.setSpan(right, key, r.Desc.End)
		s.setSpan(r, r.Desc.Start, key)
		s.ordered = slices.Insert(s.ordered, slices.Index(s.ordered, r)+1, right)
		s.offer(0)
	}
	s.offer(0)
	return s
}

func (s *chatSim) setSpan(r *simRange, start, end []byte) {
	r.Desc = gproto.Clone(r.Desc).(*internalpb.Descriptor)
	r.Desc.Start, r.Desc.End = start, end
	r.Desc.Epoch.Version++
}

// offer sets the load of each range. Each tenant's load is off by up to noise, as a fraction. No range splits by load.
func (s *chatSim) offer(noise float64) {
	factors := make([]float64, chatTenants)
	for i := range factors {
		factors[i] = 1 + noise*(2*s.rng.Float64()-1)
	}
	for _, r := range s.ordered {
		start, end, load := chatPosition(r.Desc.Start), chatPosition(r.Desc.End), 0.0
		for i := int(start); float64(i) < end; i++ {
			load += (min(end, float64(i+1)) - max(start, float64(i))) * s.weights[i] * factors[i] * s.total
		}
		if s.demand[r.ID()] == nil {
			s.burst(r.ID(), 0, s.writeShare, singleShape)
		}
		s.demand[r.ID()].load = load
	}
}

// restart elects all leaders at random, and replaces the planner. The first heartbeats have a report of load.
func (s *chatSim) restart() {
	s.planner = New(s.cfg)
	for _, r := range s.ranges {
		r.Range = Range{Desc: r.Desc, Reported: true, Leader: proto.StoreID(r.Desc.Replicas[s.rng.IntN(3)].StoreId)}
		if d := s.demand[r.ID()]; d != nil {
			d.since = s.now
		}
	}
	for i := range s.stores {
		s.report(proto.StoreID(i + 1))
	}
}

// leadersOf returns how many stores lead a tenant's ranges.
func (s *chatSim) leadersOf(tenant int) int {
	leaders := map[proto.StoreID]bool{}
	for _, r := range s.ordered {
		if bytes.Compare(r.Desc.Start, chatKey(tenant+1, 0)) < 0 && chatPosition(r.Desc.End) > float64(tenant) {
			leaders[r.Leader] = true
		}
	}
	return len(leaders)
}

// remote returns the part of the inboxes that need another node: all those of a tenant with several leaders.
func (s *chatSim) remote() (part float64) {
	for tenant, weight := range s.weights[:20] {
		if s.leadersOf(tenant) > 1 {
			part += weight
		}
	}
	return part
}

// secondsUntil runs until done is true, and fails after limit seconds.
func (s *chatSim) secondsUntil(what string, limit int, done func() bool) (seconds int) {
	s.t.Helper()
	for ; !done(); seconds++ {
		if seconds == limit {
			s.fail("not %s after %d s: %.0f %% remote inboxes, busiest store %.2f", what, limit, 100*s.remote(), s.busiest())
		}
		s.run(second)
	}
	return seconds
}

func TestChatTenantsAreGatheredAndStayTogether(t *testing.T) {
	for name, c := range map[string]struct{ total, writeShare float64 }{
		"idle": {0, 0}, "reads": {chatLoad, 0}, "mixed": {chatLoad, 0.3}, "writes": {chatLoad, 1},
	} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprintf("%s, seed %d", name, seed), func(t *testing.T) {
				s := newChatSim(t, seed, 3, c.total, c.writeShare)
				gathered := func() bool { return s.remote() == 0 }
				s.restart()
				first := s.secondsUntil("gathered", 30, gathered)
				s.restart()
				again := s.secondsUntil("gathered after a restart", 15, gathered)
				s.run(90 * second)
				s.begun = 0
				remote, busiest := 0.0, 0.0
				for range 30 {
					s.offer(0.25)
					s.run(10 * second)
					s.offer(0)
					remote, busiest = max(remote, s.remote()), max(busiest, s.busiest())
				}
				t.Logf("gathered in %d s and %d s; %d ranges, %d late operators, busiest %.2f", first, again, len(s.ranges), s.begun, busiest)
				if remote > 0.02 || busiest > 1.25 || s.begun > gatheredRangesMax {
					s.fail("%.0f %% remote inboxes, busiest store %.2f, %d late operators", 100*remote, busiest, s.begun)
				}
			})
		}
	}
}

func TestLoadMovesATenantAsAWhole(t *testing.T) {
	for seed := range uint64(4) {
		s := newChatSim(t, seed, 3, 0, 0)
		s.restart()
		s.run(60 * second)
		// The tenants of the store that leads the largest one have 1.6 times the load of the others.
		for _, r := range s.ordered {
			if r.Leader == s.ordered[0].Leader {
				s.weights[int(chatPosition(r.Desc.Start))] = 1.6 * 0.17 / (float64(int(chatPosition(r.Desc.Start))) + 1)
			}
		}
		s.total, s.trace = chatLoad, nil
		s.offer(0)
		s.run(90 * second)
		if len(s.byLoad()) == 0 || s.remote() > 0 || s.busiest() > 1.25 {
			s.fail("seed %d: %.0f %% remote inboxes, busiest store %.2f", seed, 100*s.remote(), s.busiest())
		}
	}
}

func TestHotTenantIsDivided(t *testing.T) {
	// With shed, the stores report only the load that they serve, up to 1.5 times the mean from before the burst.
	for _, shed := range []bool{false, true} {
		for seed := range uint64(3) {
			s := newChatSim(t, seed, 3, chatLoad, 0)
			s.restart()
			s.run(120 * second)
			// Exchange the leaders of two stores, so that each seed meets another phase of the reports.
			a, b := s.ordered[0].Leader, proto.StoreID(seed%3+1)
			for _, r := range s.ranges {
				if r.Leader == a || r.Leader == b {
					r.Leader = a + b - r.Leader
				}
			}
			s.run(30 * second)
			for _, r := range s.ordered[:13] {
				r.Leader = s.ordered[0].Leader
			}
			s.weights[0] *= 8
			seconds := s.secondsUntil("divided", 45, func() bool {
				s.offer(0)
				offered := map[proto.StoreID]float64{}
				for _, r := range s.ordered {
					offered[r.Leader] += s.demand[r.ID()].load
				}
				even := s.busiest() <= 1.25
				for _, r := range s.ordered {
					if shed {
						s.demand[r.ID()].load *= min(1, 1.5*chatLoad/3/offered[r.Leader])
					}
				}
				return s.leadersOf(0) > 1 && (shed || even)
			})
			t.Logf("shed %v, seed %d: divided in %d s", shed, seed, seconds)
		}
	}
}

// An import ends with the largest tenant alone, which is then divided.
func TestImportedTenantIsGatheredUnderOrdinaryLoad(t *testing.T) {
	for seed, load := range []float64{chatLoad, chatLoad, chatLoad / 20} { // the last one leaves the pool calm
		s := newChatSim(t, uint64(seed), 3, chatLoad, 0.3)
		s.restart()
		s.run(30 * second)
		ordinary := s.weights
		burst := func() {
			s.weights = make([]float64, chatTenants)
			s.weights[0], s.total = 1, chatLoad
			s.offer(0)
			s.secondsUntil("divided", 60, func() bool { return s.leadersOf(0) > 1 })
			s.run(20 * second)
			s.weights, s.total = ordinary, load
			s.offer(0)
		}
		burst()
		seconds := s.secondsUntil("gathered", 45, func() bool { return s.remote() == 0 })
		t.Logf("seed %d: gathered after %d s", seed, seconds)
		burst()
		if s.run(60 * second); s.leadersOf(0) == 1 {
			s.fail("a tenant with repeated bursts is gathered again")
		}
	}
}

func TestChatLoadSpreadsOverSixStores(t *testing.T) {
	for _, writeShare := range []float64{0, 1} {
		for seed := range uint64(3) {
			s := newChatSim(t, seed, 3, chatLoad, writeShare)
			s.restart()
			s.run(60 * second)
			for range 3 {
				s.join(nil)
			}
			seconds := s.secondsUntil("even", 50, func() bool { return s.busiest() <= 1.25 })
			s.run(120 * second)
			s.begun = 0
			s.run(120 * second)
			t.Logf("writes %v, seed %d: even in %d s, busiest %.2f, remote %.2f", writeShare, seed, seconds, s.busiest(), s.remote())
			if s.begun > 0 || s.busiest() > 1.25 {
				s.fail("%d late operators, busiest store %.2f", s.begun, s.busiest())
			}
		}
	}
}

func TestDrainedStoreGetsWholeTenantsBack(t *testing.T) {
	s := newChatSim(t, 1, 3, 0, 0)
	s.restart()
	s.run(60 * second)
	s.draining[0] = true
	s.run(60 * second)
	if slices.ContainsFunc(s.ranges, func(r *simRange) bool { return r.Leader == 1 }) || s.remote() > 0 {
		s.fail("while store 1 drains, it leads, or %.0f %% of the inboxes are remote", 100*s.remote())
	}
	s.draining[0] = false
	s.run(60 * second)
	if what := s.unsettled(); what != "" || s.remote() > 0 {
		s.fail("%s; %.0f %% remote inboxes", what, 100*s.remote())
	}
}

func TestMergeDoesNotChainLongGroups(t *testing.T) {
	for layout, want := range map[string]bool{"11 22 1 2 3 3": true, "1111111111 2222222222 3 3 3 3 3 3 3 3 3 3": false} {
		g := newGathering(layout)
		g.run(1)
		i := strings.Index(layout, " ")
		g.Neighbours = []Neighbours{{Left: g.Ranges[i-1], Right: g.Ranges[i], ColdTicks: 1}}
		merges := false
		for range 14 { // the reports stay valid for 15 ticks
			merges = merges || slices.ContainsFunc(g.planner.Tick(&g.Cluster), func(e Event) bool { return e.Kind == MergeRange })
		}
		if merges != want {
			t.Errorf("%s: merges is %v", layout, merges)
		}
	}
}

func TestPausesOfTheLoadDoNotUndoItsMoves(t *testing.T) {
	for seed := range uint64(4) {
		s := newChatSim(t, seed, 3, 0, 0)
		s.restart()
		s.run(60 * second)
		for _, r := range s.ordered {
			if r.Leader == s.ordered[0].Leader {
				s.weights[int(chatPosition(r.Desc.Start))] = 1.6 * 0.17 / (float64(int(chatPosition(r.Desc.Start))) + 1)
			}
		}
		s.total = chatLoad
		s.offer(0)
		s.run(90 * second)
		s.total, s.begun = 0, 0
		s.offer(0)
		if s.run(120 * second); s.begun > 0 {
			s.fail("seed %d: %d operators in a pause", seed, s.begun)
		}
	}
}

func TestRangesThatAreNewerThanAMoveByLoadAreBalanced(t *testing.T) {
	s := newLoadSim(t, 1, 3, 6)
	s.run(10 * second)
	s.planner.notePlaced("")
	for id := uint64(7); id <= 24; id++ {
		s.addRange(id)
		s.ranges[id-1].Leader = 1
	}
	s.run(60 * second)
	if gap := spread(s.planner.balancedStores(), func(l *load) int { return l.leaders }); gap > 1 {
		s.fail("the stores' leaders differ by %d", gap)
	}
}
