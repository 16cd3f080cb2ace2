package sim

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/chaos/history"
	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/encryption/authority"
	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// simTenant is the tenant whose credential opens a client. Operations use the tenants simTenant+1, simTenant+2, and so
// on, in the order of workload.Tenants.
const simTenant proto.TenantID = 7

// clientBase is the number of the first client in the network. Stores have lower numbers.
const clientBase = 100

// cluster is the state of one run.
type cluster struct {
	k              *kernel
	o              *Options
	net            *network
	stores         []*store
	clients        []*simClient
	replicaChecker *replicaChecker
	clusterChecker *clusterChecker
	operator       *operator
	nemesis        *nemesis
	upgrade        *upgrade
	policies       *policies
	zones          *zones
	feeds          *feeds   // nil unless the run has watches
	crowd          *crowd   // nil unless the run has that script
	gifts          *gifts   // likewise
	crasher        *crasher // of one of these scripts, or nil
	history        []history.Op
	loaded         []*vipkvpb.Item // the acknowledged rows of front.load
	counts         Counts
	codec          *encryption.Codec
	authority      *authority.Authority // made on first use
	lastJoined     proto.StoreID        // stores up to this id have joined the cluster
	lastClientID   int                  // highest client number assigned
	inFlight       int                  // operations and scripts in progress
	formed         bool                 // all initial stores have joined
	stopped        bool                 // clients begin no new operations
}

func newCluster(o *Options, log func(string, ...any)) *cluster {
	c := &cluster{k: &kernel{seed: o.Seed, log: log}, o: o, counts: Counts{}}
	c.net = newNetwork(c.k, o)
	c.replicaChecker = newReplicaChecker(c)
	c.clusterChecker = &clusterChecker{c: c, markers: [][]byte{[]byte(workload.BodyMark)}}
	c.operator, c.upgrade = newOperator(c), &upgrade{c: c}
	c.policies, c.zones = newPolicies(c), &zones{c: c, of: map[proto.StoreID]string{}}
	for i := 1; i <= o.Stores; i++ {
		c.stores = append(c.stores, newStore(c, i))
	}
	c.nemesis = newNemesis(c)
	return c
}

// count counts an event for the report.
func (c *cluster) count(event string) { c.counts.add(happened, event, 1) }

// remaining lists the stores that are not lost.
func (c *cluster) remaining() []*store {
	return slices.DeleteFunc(slices.Clone(c.stores), func(s *store) bool { return s.lost })
}

// close ends all processes.
func (c *cluster) close() {
	for _, s := range c.stores {
		if s.front != nil {
			s.front.proc.kill()
		}
	}
	for _, cl := range c.clients {
		cl.proc.kill()
	}
}

func (c *cluster) store(id proto.StoreID) *store { return c.stores[id-1] }

// bootstrap creates a cluster on the first store, as a real node does, and starts all stores.
func (c *cluster) bootstrap() {
	c.codec = must(encryption.NewCodec())
	e := must(engine.OpenMem(c.stores[0].disk, engine.Options{}))
	founder := c.nodeInfo(1)
	founder.NewestVersion = uint32(c.o.Upper.firstVersion())
	first, _, err := member.Bootstrap(e, c.domain(proto.SystemTenant), founder)
	mustSucceed(err)
	id := engine.Identity{ClusterID: first.Cluster, StoreID: first.Store, NodeID: first.Node,
		FormatVersion: founder.NewestVersion}
	mustSucceed(errors.Join(engine.WriteIdentity(e, id), e.Close()))
	for _, s := range c.stores {
		s.boot()
	}
}

// proposalDelay draws the time between evaluating a command and proposing it. Now and then it is long enough for
// leadership to move away and back.
func (c *cluster) proposalDelay(s *store) int64 {
	switch {
	case c.k.now < s.proposalStallEnd && s.r.IntN(3) > 0:
		return s.proposalStallEnd - c.k.now + between(s.r, 600*ms, 2*sec)
	case chance(s.r, c.o.DelayedProposals):
		return between(s.r, 100*ms, 3*sec)
	}
	return drawDelay(s.r, 0, 500*us)
}

// leaders lists the leader of the newest term of each range, by range id. It ignores stores that are down or paused.
func (c *cluster) leaders() []leaderStatus {
	best := map[proto.RangeID]leaderStatus{}
	for _, s := range c.stores {
		if !s.up || s.paused {
			continue
		}
		for id, st := range s.status {
			if st.Leads && st.Descriptor != nil && (best[id].store == nil || best[id].Term < st.Term) {
				best[id] = leaderStatus{st, s}
			}
		}
	}
	byRange := func(a, b leaderStatus) int { return cmp.Compare(a.Range, b.Range) }
	return slices.SortedFunc(maps.Values(best), byRange)
}

// leaderStatus is the status of a range's leader, with the leader's store.
type leaderStatus struct {
	*replica.Status
	store *store
}
