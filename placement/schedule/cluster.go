package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// StoreState says whether a store is alive, judging by its heartbeats.
type StoreState uint8

// The states of a store. The zero value is Unreachable, because that state causes no data to move.
const (
	// Unreachable: no recent heartbeat. Nothing new is placed on the store, nothing is moved off it.
	Unreachable StoreState = iota
	// Live: recent heartbeats.
	Live
	// Lost: silent for so long that its replicas are replaced.
	Lost
)

func (s StoreState) String() string {
	switch s {
	case Live:
		return "live"
	case Lost:
		return "lost"
	default:
		return "unreachable"
	}
}

// Store is one store as the driver knows it.
type Store struct {
	ID       proto.StoreID
	State    StoreState
	Draining bool // its leaders move away, and it gets neither leaders nor replicas
	Slow     bool // it is Draining only because it is slow, so it takes a missing replica if no other store can
	// Awaited is true while a new driver still waits for the store's first report. Meanwhile the store's State is
	// Unreachable, although the store may be running.
	Awaited bool
	// Locality is where the store is, from the outermost level to the innermost: region, zone, rack, host. All stores
	// have the same levels. A level that the node does not name is "".
	Locality []string
	// Labels are all labels of the store's node, which policies select.
	Labels Labels
	// Pool, unless empty, reserves the store for the policies that require this value of PoolLabel.
	Pool string
	// Leaving is true while the store is being decommissioned: no policy admits it. Such a store is also Draining.
	Leaving bool

	// CapacityBytes is the size of the store's disk, or 0 if that is unknown. AvailableBytes is the free space.
	CapacityBytes, AvailableBytes uint64
}

// available reports whether the store may get leaders and replicas now.
func (s *Store) available() bool { return s.State == Live && !s.Draining }

// Range is one range as its leader reported it.
type Range struct {
	Desc     *internalpb.Descriptor        // never nil, never changed in place
	Merging  bool                          // it takes part in a merge that has not ended
	Reported bool                          // a leader has reported it to this driver
	Leader   proto.StoreID                 // 0: unknown
	Term     uint64                        // the leader's Raft term; only the driver reads it
	Applied  uint64                        // the leader's applied index
	Bytes    uint64                        // size of the range's data
	Progress []*internalpb.ReplicaProgress // how far each replica has replicated the log; replaced, never changed in place
	// Hot is true while the range is placed by its load. Balancing by numbers or bytes leaves it alone (I9).
	Hot bool

	sum       summary       // owned by the planner
	traffic   *rangeTraffic // likewise; nil while no load is reported
	group     *group        // likewise; nil if the range is linked to no other
	coldSince uint64        // likewise; the tick from which ColdTicks counts, or 0
}

// ID returns the range's id.
func (r *Range) ID() proto.RangeID {
	if r.sum.desc == r.Desc {
		return r.sum.id
	}
	return proto.RangeID(r.Desc.GetRangeId())
}

// Cluster is the input of all decisions.
type Cluster struct {
	Stores   []Store   // sorted by id
	Ranges   []*Range  // sorted by id
	Policies []*Policy // sorted by tenant
	// Neighbours lists the ranges that may merge, the most urgent first.
	Neighbours []Neighbours
	// LearnersMerge is true if all nodes can merge ranges that have one voter and one learner.
	LearnersMerge bool
	// Consecutive has some or all ranges, in the order of their keys. The planner finds groups among them.
	Consecutive []*Range
}

func (c *Cluster) rangeByID(id proto.RangeID) *Range {
	i, ok := slices.BinarySearchFunc(c.Ranges, id, func(r *Range, id proto.RangeID) int {
		return cmp.Compare(r.ID(), id)
	})
	if !ok {
		return nil
	}
	return c.Ranges[i]
}

func (r *Range) replicaOn(store proto.StoreID) *internalpb.Replica {
	for _, rep := range r.Desc.GetReplicas() {
		if proto.StoreID(rep.GetStoreId()) == store {
			return rep
		}
	}
	return nil
}

// storesExcept returns the stores of the range's replicas, without the given one.
func (r *Range) storesExcept(store proto.StoreID) (ids []proto.StoreID) {
	for _, rep := range r.Desc.GetReplicas() {
		if id := proto.StoreID(rep.GetStoreId()); id != store {
			ids = append(ids, id)
		}
	}
	return ids
}

func (r *Range) replica(id uint64) *internalpb.Replica {
	for _, rep := range r.Desc.GetReplicas() {
		if rep.GetReplicaId() == id {
			return rep
		}
	}
	return nil
}

// joint reports whether the range is in a joint configuration.
func (r *Range) joint() bool {
	for _, rep := range r.Desc.GetReplicas() {
		switch rep.GetRole() {
		case internalpb.ReplicaRole_VOTER_INCOMING, internalpb.ReplicaRole_VOTER_OUTGOING:
			return true
		}
	}
	return false
}

// progress returns the leader's last report of a replica, or nil.
func (r *Range) progress(id uint64) *internalpb.ReplicaProgress {
	for _, p := range r.Progress {
		if p.GetReplicaId() == id {
			return p
		}
	}
	return nil
}

// caughtUp reports whether a replica is active and at most lag entries behind the leader (I2). The replica must also
// have acknowledged an entry. Otherwise an empty learner could count as caught up: raft regards a new learner as active
// before its first answer, and the whole log of a new range may be shorter than lag.
func (r *Range) caughtUp(id uint64, lag uint64) bool {
	p := r.progress(id)
	return p.GetRecentlyActive() && p.GetMatch() > 0 && !r.lags(id, lag)
}

// lags reports whether a replica is known to be receiving a range snapshot, or to be more than lag entries behind the
// leader. Unlike caughtUp, it ignores whether the replica is active. The reason is that a leader briefly counts every
// replica as inactive, once in each election timeout.
func (r *Range) lags(id uint64, lag uint64) bool {
	p := r.progress(id)
	return p != nil && (p.GetInSnapshot() || p.GetMatch()+lag < r.Applied)
}

// match returns the last log index that a replica has acknowledged, or 0 if that is unknown.
func (r *Range) match(id uint64) uint64 { return r.progress(id).GetMatch() }

// inOldHalf and inNewHalf select the voters of the two halves of a joint configuration. If the configuration is not
// joint, both select all voters.
func inOldHalf(rep *internalpb.Replica) bool {
	return rep.GetRole() == internalpb.ReplicaRole_VOTER || rep.GetRole() == internalpb.ReplicaRole_VOTER_OUTGOING
}

func inNewHalf(rep *internalpb.Replica) bool {
	return rep.GetRole() == internalpb.ReplicaRole_VOTER || rep.GetRole() == internalpb.ReplicaRole_VOTER_INCOMING
}

// Config configures a Planner. Times are in ticks, whose length the driver sets: 200 ms by default.
type Config struct {
	// Replicas is how many voters a range without a policy should have: 3 by default. It must be odd.
	Replicas int
	// AddsPerStoreMax is how many replicas a store may receive at once: 4 by default. Balancing uses only half of this
	// limit.
	AddsPerStoreMax int
	// ChecksPerTick bounds the work of one tick: it tries to plan a repair for at most this many ranges of the same
	// urgency, 1000 by default. The number of concurrent repairs is usually bounded by AddsPerStoreMax instead.
	ChecksPerTick int
	// TransfersPerTick is how many leader transfers for balance may begin in one tick, for each 50 stores of a
	// pool: 4 by default.
	TransfersPerTick int
	// DrainsPerTick is how many leader transfers off draining stores may begin in one tick: 64 by default.
	DrainsPerTick int
	// LeaderTolerance and ReplicaTolerance are how much the numbers of leaders, and of replicas, may differ between two
	// stores before balancing starts: 1 by default.
	LeaderTolerance, ReplicaTolerance int
	// TolerancePercent expresses the tolerance as a percentage of the mean number of leaders or replicas per store: 2
	// by default. The larger of the absolute and the relative tolerance applies.
	TolerancePercent int
	// LagEntriesMax is how many entries a replica may be behind and still be promoted or become leader: 1000 by
	// default.
	LagEntriesMax uint64
	// LowSpacePercent is how much of its capacity a store must have free to get new replicas: 10 by default.
	LowSpacePercent int
	// StepTimeoutTicks is how long one step of an operator may take: 150 by default. Then the operator ends.
	StepTimeoutTicks uint64
	// CatchUpTimeoutTicks is how long a learner may make no progress: 3000 by default. Then its operator ends.
	CatchUpTimeoutTicks uint64
	// RetryTicks is how long a range backs off after its operator timed out: 25 by default.
	RetryTicks uint64
}

// DefaultConfig returns a complete config.
func DefaultConfig() Config {
	return Config{
		Replicas: 3, AddsPerStoreMax: 4, ChecksPerTick: 1000,
		TransfersPerTick: 4, DrainsPerTick: 64,
		LeaderTolerance: 1, ReplicaTolerance: 1, TolerancePercent: 2,
		LagEntriesMax: 1000, LowSpacePercent: 10,
		StepTimeoutTicks: 150, CatchUpTimeoutTicks: 3000, RetryTicks: 25,
	}
}

// Validate checks the config.
func (c Config) Validate() error {
	switch {
	case c.Replicas < 1 || c.Replicas%2 == 0:
		return fmt.Errorf("schedule: Replicas is %d; it must be odd and positive", c.Replicas)
	case c.AddsPerStoreMax < 1 || c.ChecksPerTick < 1 ||
		c.TransfersPerTick < 1 || c.DrainsPerTick < 1:
		return fmt.Errorf("schedule: AddsPerStoreMax, ChecksPerTick, TransfersPerTick " +
			"and DrainsPerTick must be positive")
	case c.LeaderTolerance < 1 || c.ReplicaTolerance < 1 || c.TolerancePercent < 0:
		return fmt.Errorf("schedule: LeaderTolerance and ReplicaTolerance must be at least 1, " +
			"or balancing never ends; TolerancePercent must not be negative")
	case c.LowSpacePercent < 0 || c.LowSpacePercent > 99:
		return fmt.Errorf("schedule: LowSpacePercent is %d; it must be 0 to 99", c.LowSpacePercent)
	case c.StepTimeoutTicks == 0 || c.CatchUpTimeoutTicks == 0:
		return fmt.Errorf("schedule: StepTimeoutTicks and CatchUpTimeoutTicks must be positive")
	}
	return nil
}
