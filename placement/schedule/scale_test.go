package schedule

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

var (
	scaleStores = flag.Int("stores", 24, "the stores of TestLargeCluster")
	scaleRanges = flag.Int("ranges", 1000, "the ranges of TestLargeCluster, ten for each tenant")
)

// large is a cluster without delays or logs: an operator ends in the tick in which it began. It only visits the ranges
// that change, so that the planner's own time is most of a run.
type large struct {
	t       *testing.T
	sim     *sim // carries out the steps
	cluster Cluster
	ticks   []time.Duration
	copies  int // replicas added since it was reset
}

// newLarge returns a cluster with three zones, in which each range has a replica in each zone, and the stores of a zone
// take turns.
func newLarge(t *testing.T, stores, ranges int) *large {
	l := &large{t: t, sim: newSim(1, 0, 0)}
	l.sim.planner = New(DefaultConfig())
	for range stores {
		l.join("")
	}
	rng, turns := rand.New(rand.NewPCG(1, 2)), [3][]int{}
	bound := func(i int) []byte { return keys.Plain(proto.TenantID(1+i/10), []byte{byte(i % 10)})[:4+min(i%10, 1)*2] }
	for i := range ranges {
		r := &Range{Reported: true, Applied: 10, Bytes: uint64(32+rng.IntN(96)) << 20, Desc: &internalpb.Descriptor{
			RangeId: uint64(i + 2), Start: bound(i), End: bound(i + 1), Epoch: &internalpb.Epoch{}, NextReplicaId: 4}}
		for zone := range turns {
			if len(turns[zone]) == 0 {
				turns[zone] = rng.Perm((stores - zone + 2) / 3)
			}
			r.Desc.Replicas = append(r.Desc.Replicas,
				&internalpb.Replica{StoreId: uint64(turns[zone][0]*3 + zone + 1), ReplicaId: uint64(zone + 1)})
			turns[zone] = turns[zone][1:]
		}
		r.Leader = proto.StoreID(r.Desc.Replicas[i/((stores+2)/3)%3].StoreId)
		l.report(r)
		l.cluster.Ranges = append(l.cluster.Ranges, r)
	}
	return l
}

func (l *large) join(pool string) {
	n := len(l.cluster.Stores)
	l.sim.join(nil)
	l.cluster.Stores = append(l.cluster.Stores, Store{ID: proto.StoreID(n + 1), State: Live,
		Locality: []string{fmt.Sprint("zone", n%3)}, Pool: pool, Labels: Labels{PoolLabel: pool}})
}

func (l *large) report(r *Range) {
	r.Progress = nil
	for _, rep := range r.Desc.Replicas {
		r.Progress = append(r.Progress, &internalpb.ReplicaProgress{ReplicaId: rep.ReplicaId, Match: 10, RecentlyActive: true})
	}
}

// settle ticks until the planner has seen every range without beginning an operator.
func (l *large) settle() {
	p := l.sim.planner
	for quiet := 0; quiet < 2+len(l.cluster.Ranges)/windowRanges; quiet++ {
		began := time.Now()
		p.Tick(&l.cluster)
		p.Health(len(l.cluster.Ranges))
		if l.ticks = append(l.ticks, time.Since(began)); len(l.ticks) > 20_000 {
			l.t.Fatal("the planner does not come to rest")
		}
		for _, id := range p.RangesWithOperator() {
			quiet = -1
			r := l.cluster.rangeByID(id)
			for req := p.Step(r); req != nil; req = p.Step(r) {
				if req.GetChange().GetAddLearnerStore() != 0 {
					l.copies++
				}
				after := &simRange{Range: *r, snap: map[uint64]int{}}
				if err := l.sim.execute(after, req); err != nil {
					l.t.Fatal(err)
				}
				r.Desc, r.Leader = after.Desc, after.Leader
				l.report(r)
			}
		}
	}
}

// counts returns the replicas of each store.
func (l *large) counts() []int {
	counts := make([]int, len(l.cluster.Stores))
	for _, r := range l.cluster.Ranges {
		for _, rep := range r.Desc.Replicas {
			counts[rep.StoreId-1]++
		}
	}
	return counts
}

// phase makes a change, lets the cluster settle, and prints a line of the table. change returns the replicas that must
// be copied whatever the balance; if it returns 0, the necessary ones are the net gains of the stores.
func (l *large) phase(name string, change func() int) {
	l.ticks, l.copies = nil, 0
	necessary := change()
	before := l.counts()
	l.settle()
	gains := 0
	for i, n := range l.counts() {
		gains += max(0, n-before[i])
	}
	necessary = max(necessary, gains)
	stores := l.sim.planner.pools()[0]
	above := func(count func(*load) int) (worst float64) {
		var total, most, n [3]int // by zone, since each zone has one replica of each range
		for _, s := range stores {
			zone := s.index % 3
			total[zone], most[zone], n[zone] = total[zone]+count(s), max(most[zone], count(s)), n[zone]+1
		}
		for zone := range n {
			worst = max(worst, float64(most[zone]*n[zone])/float64(total[zone]))
		}
		return worst
	}
	replicas := above(func(s *load) int { return s.replicas })
	slices.Sort(l.ticks)
	ms := func(percent int) float64 { return l.ticks[(len(l.ticks)-1)*percent/100].Seconds() * 1000 }
	fmt.Printf("%-22s %8d %9d %6.2f %8.3f %7.3f %6.3f %6d %6.1f %6.1f %6.1f\n", name, l.copies, necessary,
		float64(max(l.copies, 1))/float64(max(necessary, 1)), replicas, above(func(s *load) int { return s.leaders }),
		above(func(s *load) int { return int(s.bytes) }), len(l.ticks), ms(50), ms(99), ms(100))
	if l.copies*10 > necessary*13 || replicas > 1.1 || len(l.sim.planner.view.unhealthy) > 0 {
		l.t.Errorf("%s: too many moves, a poor balance, or %d ranges that are not healthy", name, len(l.sim.planner.view.unhealthy))
	}
}

// TestLargeCluster prints the moves, the balance (the greatest count of a store over its zone's mean) and the time of a tick.
// `make bench CASE=planner` runs it with 1,000 stores and 1,000,000 ranges.
func TestLargeCluster(t *testing.T) {
	l := newLarge(t, *scaleStores/3*3, *scaleRanges)
	fmt.Printf("%d stores, %d ranges\n%-22s %8s %9s %6s %8s %7s %6s %6s %6s %6s %6s\n", len(l.cluster.Stores), *scaleRanges,
		"", "moves", "necessary", "ratio", "replicas", "leaders", "bytes", "ticks", "ms p50", "p99", "max")
	l.phase("a new driver", func() int { return 0 })
	l.phase("a store is lost", func() int {
		l.sim.stores[0], l.cluster.Stores[0].State = simStore{silent: l.sim.lostFor}, Lost
		for _, r := range l.cluster.Ranges {
			if r.Leader == 1 {
				r.Leader = r.storesExcept(1)[r.ID()%2]
			}
		}
		return l.counts()[0]
	})
	l.phase("a decommission", func() int {
		l.cluster.Stores[1].Leaving, l.cluster.Stores[1].Draining = true, true
		return l.counts()[1]
	})
	l.phase("six stores join", func() int {
		for range 6 {
			l.join("")
		}
		return 0
	})
	l.phase("ten tenants get a pool", func() int {
		for range 6 {
			l.join("vip")
		}
		for tenant := range proto.TenantID(10) {
			l.cluster.Policies = append(l.cluster.Policies, &Policy{Tenant: 1 + tenant, Replicas: 5, Require: Labels{PoolLabel: "vip"}})
		}
		return 10 * 10 * 5
	})
}
