package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/workload"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/placement/tso"
	"github.com/vipkv/vipkv/proto/settings"
)

// UpperOptions are the options of a run for the layers above the replicas: clients, transactions and placement.
type UpperOptions struct {
	Workloads   []string
	Script      string // one of scriptNames, crowdScript, giftsScript, turnsScript, or empty
	Clients     int    // number of clients of each workload
	KeyOps      int    // see workload.Options
	HeartbeatNS int64  // interval of a node's heartbeats to the driver
	WindowMs    int64  // see tso.Config
	FlushMax    int    // see placement.Config
	IDBlock     uint64 // see placement.Config
	SplitBytes  uint64 // see raftstore.CallsConfig
	AttemptNS   int64  // how long clients and routers wait for one node's answer
	HistoryNS   int64  // see txn.Config.History
	// BusyFrom, unless it is 0, is the load of a store from which ranges split and move by load.
	BusyFrom float64
	// SplitEarly splits ranges soon after the start, so that the workloads' transactions span several ranges
	// (operator.splitWorkloadKeys).
	SplitEarly bool
	// FinishAfterNS, unless it is 0, starts the cluster at version 1, and finishes its upgrade this long after the
	// clients have started.
	FinishAfterNS int64
	Feeds         bool // watches follow the tenant's keys and streams
	// MergeGapNS, unless it is 0, is the mean time between two steps of the merger. The driver then merges by itself too.
	MergeGapNS int64
	CacheBytes int64 // see member.Config; the small sizes make the leaders evict all the time
	Flooded    bool  `json:",omitempty"` // see front.flood
}

// conversations is a workload that every third seed has.
const conversations = "conversations"

// drawUpper draws the UpperOptions of a seed. It has its own random source, so that DrawOptions can change without
// changing these options.
func drawUpper(seed uint64) UpperOptions {
	r := rand.New(rand.NewPCG(seed, 0x0908))
	names := slices.DeleteFunc(workload.Names(), func(name string) bool { return name == conversations })
	r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	names = names[:min(len(names), 3+r.IntN(2))]
	if seed%3 == 2 { // instead of a draw, so that the other options of a seed do not depend on it
		names[0] = conversations
	}
	return UpperOptions{
		BusyFrom:  drawBusyFrom(seed),
		Workloads: names, Clients: 12 / len(names), KeyOps: 60 + r.IntN(120),
		HeartbeatNS:   oneOf[int64](r, 200, 500) * ms,
		WindowMs:      oneOf[int64](r, 200, 1000, tso.DefaultWindowMs),
		FlushMax:      oneOf(r, 1, 256),
		IDBlock:       oneOf[uint64](r, 1, 1000),
		AttemptNS:     oneOf[int64](r, 300, 1000) * ms,
		SplitBytes:    oneOf[uint64](r, 0, 40<<10, 100<<10),
		HistoryNS:     oneOf[int64](r, 6, 12, 900) * sec,
		SplitEarly:    r.IntN(2) == 0,
		Script:        oneOf(r, scriptNames()...),
		FinishAfterNS: oneOf(r, 0, between(r, 1, 15000)*ms),
		MergeGapNS:    oneOf[int64](r, 0, 300, 1000) * ms,
		Feeds:         seed%8 != 1,
		CacheBytes:    oneOf[int64](r, 8<<10, 64<<10, 4<<20, 4<<20),
	}
}

func (u *UpperOptions) oracle() tso.Config {
	c := tso.DefaultConfig()
	c.WindowMs = u.WindowMs
	return c
}

// placement returns the driver's configuration, with timeouts short enough for a run of about a minute.
func (u *UpperOptions) placement() placement.Config {
	c := placement.DefaultConfig()
	c.FlushMax, c.IDBlock = u.FlushMax, u.IDBlock
	c.UnreachableAfter, c.LostAfter = 2*time.Second, time.Duration(deadAfter)
	c.Schedule.StepTimeoutTicks, c.Schedule.CatchUpTimeoutTicks, c.Schedule.RetryTicks = 20, 50, 5
	c.Schedule.LagEntriesMax = 20
	if u.MergeGapNS > 0 {
		c.Merges = placement.Merges{Switch: settings.On, After: 2 * time.Second, SplitBytes: u.SplitBytes}
	}
	return c
}
