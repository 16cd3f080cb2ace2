package schedule

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
)

// newTenantSim returns a settled cluster in which each range holds one tenant: range n has tenant n.
func newTenantSim(t rapid.TB, seed uint64, stores, ranges int) *sim {
	s := newSim(seed, stores, ranges)
	for _, r := range s.ranges {
		r.Desc.Start, r.Desc.End = keys.TenantSpan(proto.TenantID(r.ID()))
	}
	s.settle(t)
	return s
}

// settle runs rounds until the planner has been idle for a while. It fails if a replica is added where its policy does
// not allow it (I8).
func (s *sim) settle(t rapid.TB) {
	for round, idle := 0, 0; idle < s.lostFor+10; round++ {
		before := make([][]proto.StoreID, len(s.ranges))
		for i, r := range s.ranges {
			before[i] = r.storesExcept(0)
		}
		if err := s.round(); err != nil || round > 3000 {
			t.Fatalf("round %d: %v\n%s", round, err, strings.Join(s.trace[max(0, len(s.trace)-40):], "\n"))
		}
		for i, r := range s.ranges {
			for _, id := range r.storesExcept(0) {
				if !slices.Contains(before[i], id) && !s.policyOf(r).Admits(&s.cluster().Stores[id-1]) {
					t.Fatalf("range %d got a replica on store %d", r.ID(), id)
				}
			}
		}
		if idle++; s.planner.BusyRanges() > 0 {
			idle = 0
		}
	}
}

func (s *sim) policyOf(r *simRange) *Policy {
	for _, p := range s.cluster().Policies {
		if p.Tenant == proto.TenantID(r.ID()) {
			return p
		}
	}
	return &Policy{Replicas: 3}
}

// A policy that can be met is met, whatever came before. One that cannot be met costs no voter.
func TestPoliciesAreMetAndNeverWeakened(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newTenantSim(t, rapid.Uint64().Draw(t, "seed"), 3, rapid.IntRange(1, 6).Draw(t, "ranges"))
		s.slow = rapid.SampledFrom([]float64{0, 0.3}).Draw(t, "slow")
		pools := rapid.SliceOfN(rapid.SampledFrom([]string{"", "vip", "vip"}), 0, 7).Draw(t, "pools")
		for range pools {
			s.join(nil)
		}
		pools = append([]string{"", "", ""}, pools...)
		leaving, byTenant := map[proto.StoreID]bool{}, make([]*Policy, len(s.ranges))
		s.amend = func(c *Cluster) {
			for i := range c.Stores {
				st, zone := &c.Stores[i], fmt.Sprint(i%3)
				st.Pool, st.Labels, st.Locality = pools[i], Labels{PoolLabel: pools[i], "zone": zone}, []string{zone}
				st.Leaving, st.Draining = leaving[st.ID], leaving[st.ID]
			}
			c.Policies = slices.DeleteFunc(slices.Clone(byTenant), func(p *Policy) bool { return p == nil })
		}
		for range rapid.IntRange(1, 6).Draw(t, "events") {
			i, store := rapid.IntRange(0, len(s.ranges)-1).Draw(t, "range"), rapid.IntRange(0, len(pools)-1).Draw(t, "store")
			switch rapid.IntRange(0, 4).Draw(t, "event") {
			case 0:
				byTenant[i] = nil
			case 1:
				leaving[proto.StoreID(store+1)] = !leaving[proto.StoreID(store+1)]
			default:
				byTenant[i] = &Policy{Tenant: proto.TenantID(i + 1), Replicas: rapid.SampledFrom([]int{3, 5}).Draw(t, "replicas"),
					Require: rapid.SampledFrom([]Labels{nil, {PoolLabel: "vip"}, {"zone": "1"}}).Draw(t, "require"),
					Leaders: rapid.SampledFrom([]Labels{nil, {"zone": "2"}}).Draw(t, "leaders")}
			}
			for range rapid.IntRange(0, 20).Draw(t, "rounds") {
				if err := s.round(); err != nil {
					t.Fatal(err)
				}
			}
		}
		s.settle(t)
		stores := s.cluster().Stores
		for _, r := range s.ranges {
			p, admitted := s.policyOf(r), map[uint64]bool{}
			for _, id := range r.storesExcept(0) {
				if p.Admits(&stores[id-1]) {
					admitted[uint64(id)] = true
				}
			}
			voters, _, _ := s.planner.view.countLive(&r.Range, inOldHalf)
			met := len(admitted) == p.Replicas && len(r.Desc.Replicas) == p.Replicas && p.Leaders.Match(stores[r.Leader-1].Labels)
			if missing := p.Shortages(stores); voters < 3 || met != (missing == nil) {
				t.Fatalf("range %d with %+v, missing %q:\n%s", r.ID(), p, missing, s.show(false))
			}
		}
	})
}

func TestRangesSplitAtTheBordersOfPolicies(t *testing.T) {
	r := &rules{policies: []*Policy{{Tenant: 5}, {Tenant: 6}, {Tenant: 9}}}
	at := keys.TenantPrefix
	for _, c := range []struct {
		start, end, border []byte
		index              int
	}{
		{at(1), at(5), nil, -1}, {at(7), at(9), nil, -1}, {at(10), nil, nil, -1}, {nil, at(1), nil, -1},
		{at(5), at(6), nil, 0}, {keys.Plain(9, []byte("a")), keys.Plain(9, []byte("b")), nil, 2},
		{at(1), nil, at(6), -1}, {at(1), keys.Plain(5, nil), at(5), -1}, {keys.Plain(9, nil), nil, at(10), -1},
		{at(5), at(7), at(6), -1},
	} {
		if index, border := r.lookup(c.start, c.end); index != c.index || !slices.Equal(border, c.border) {
			t.Errorf("[%x, %x): policy %d, border %x; want %d, %x", c.start, c.end, index, border, c.index, c.border)
		}
	}
}

// Three of five voters are one failure from a stop, so they come before four of five, and both before a move.
func TestMostEndangeredRangeIsRepairedFirst(t *testing.T) {
	s := newTenantSim(t, 1, 5, 4)
	var policies []*Policy
	for tenant := range proto.TenantID(4) {
		policies = append(policies, &Policy{Tenant: tenant + 1, Replicas: 5})
	}
	s.amend = func(c *Cluster) { c.Policies = policies }
	s.settle(t)
	c := s.cluster()
	c.Ranges = c.Ranges[1:]
	c.Stores = append(c.Stores, Store{ID: 6, State: Live}, Store{ID: 7, State: Lost}, Store{ID: 8, State: Lost})
	c.Stores[4].Leaving = true
	for lost, r := range c.Ranges {
		r.Leader, r.sum = 1, summary{}
		for i := range lost {
			r.replicaOn(proto.StoreID(2 + i)).StoreId = uint64(7 + i)
		}
	}
	var order []proto.RangeID
	for _, e := range s.planner.Tick(c) {
		order = append(order, e.Range)
	}
	if !slices.Equal(order, []proto.RangeID{4, 3, 2}) {
		t.Errorf("the operators began in the order %v", order)
	}
}

// Equal numbers of replicas may hide very unequal bytes. Balancing evens out both, and ends.
func TestBytesAreBalanced(t *testing.T) {
	for heavy := proto.StoreID(1); heavy <= 6; heavy++ {
		s := newTenantSim(t, uint64(heavy), 6, 40)
		for _, r := range s.ranges {
			if r.Bytes = uint64(s.rng.IntN(5)) << 20; r.replicaOn(heavy) != nil {
				r.Bytes += 100 << 20
			}
		}
		s.settle(t)
		stores := s.planner.pools()[0]
		b := s.planner.view.bandOf(stores)
		for _, l := range stores {
			if l.bytes > b.high || l.bytes < b.low || l.replicas < 18 || l.replicas > 22 {
				t.Fatalf("store %d has %d replicas with %d MiB; the band is %d to %d MiB", l.ID, l.replicas, l.bytes>>20, b.low>>20, b.high>>20)
			}
		}
	}
}

func TestStoreLowOnSpaceGivesUpReplicas(t *testing.T) {
	s := newTenantSim(t, 1, 4, 12)
	for _, r := range s.ranges {
		r.Bytes = 100 << 20
	}
	held := func() (n uint64) {
		for _, r := range s.ranges {
			if r.replicaOn(1) != nil {
				n++
			}
		}
		return n
	}
	s.amend = func(c *Cluster) { // each replica takes 3 % of the first store's disk
		c.Stores[0].CapacityBytes, c.Stores[0].AvailableBytes = 1000, 290-30*held()
	}
	s.settle(t)
	if free := s.planner.view.load(1).freePercent(); free < 10 || held() == 0 {
		t.Errorf("%d %% are free, with %d replicas", free, held())
	}
}

func TestAdministratorMovesAndCancels(t *testing.T) {
	s := newTenantSim(t, 1, 4, 8)
	r := &s.ranges[5].Range
	from, to := r.Leader, proto.StoreID(1)
	for r.replicaOn(to) != nil {
		to++
	}
	if err := s.planner.Move(r, from, r.storesExcept(from)[0]); err == nil {
		t.Error("moved to a store that has a replica")
	}
	if err := s.planner.Move(r, from, to); err != nil || s.round() != nil {
		t.Fatal(err)
	}
	if o, ok := s.planner.Operator(r); !ok || !strings.Contains(o.Reason, "administrator") || s.planner.Move(r, from, to) != nil {
		t.Errorf("the operator is %+v, or asking again has failed", o)
	}
	s.planner.Cancel(r.ID())
	if s.settle(t); r.replicaOn(to) != nil || r.replicaOn(from) == nil {
		t.Errorf("after the cancellation: %v", r.Desc)
	}
	if err := s.planner.Move(r, from, to); err != nil {
		t.Fatal(err)
	}
	if s.settle(t); r.replicaOn(to) == nil || r.replicaOn(from) != nil {
		t.Errorf("the move was not made, or was undone: %v", r.Desc)
	}
}

// A store that holds nothing yet cannot leave either, if a range needs it for a replica that it lacks.
func TestStrandedCountsMissingReplicas(t *testing.T) {
	for _, c := range []struct {
		name     string
		stores   int
		amend    func(*Cluster)
		stranded bool
	}{
		{"it is the third store", 3, func(*Cluster) {}, true},
		{"it is leaving already", 3, func(c *Cluster) { c.Stores[2].Leaving = true }, true},
		{"the spare store is leaving", 4, func(c *Cluster) { c.Stores[3].Leaving = true }, true},
		{"there is a spare store", 4, func(*Cluster) {}, false},
		{"it is lost", 3, func(c *Cluster) { c.Stores[2].State = Lost }, false},
		{"it is in a pool", 3, func(c *Cluster) { c.Stores[2].Pool = "vip" }, false},
	} {
		s := newSim(1, c.stores, 1) // the range has one replica, on store 1
		s.amend = c.amend
		cluster := s.cluster()
		s.planner.Tick(cluster)
		if why := s.planner.Stranded(cluster, 3); (why != "") != c.stranded {
			t.Errorf("%s: %q", c.name, why)
		}
	}
}
