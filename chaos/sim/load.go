package sim

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/node/member"
	"github.com/vipkv/vipkv/placement/schedule"
	clusterevent "github.com/vipkv/vipkv/proto/event"
)

// nodeCapacity is the load that a simulated node claims to carry. All clients together cause about a hundredth of it.
const nodeCapacity = 10_000

// drawBusyFrom draws UpperOptions.BusyFrom. A third of the seeds split and move ranges by load. It has its own random
// source, so that it changes no other option.
func drawBusyFrom(seed uint64) float64 {
	return oneOf(rand.New(rand.NewPCG(seed, 0x10ad)), 0, 0, 10.0)
}

// load returns how the nodes report their load. The interval is short, so that a run has many rounds of balancing.
func (u *UpperOptions) load() member.LoadConfig {
	if u.BusyFrom == 0 && u.MergeGapNS == 0 { // the driver merges only ranges that it knows to be cold
		return member.LoadConfig{}
	}
	return member.LoadConfig{Interval: time.Second, Capacity: nodeCapacity, BusyFrom: u.BusyFrom}
}

// countOperator counts the operators that a driver begins because of load or zones. It is an event.Sink.
func (c *cluster) countOperator(e clusterevent.Event) {
	kind, reason, _ := strings.Cut(e.Text, " begun: ")
	if e.Kind == clusterevent.Operator && schedule.Kind(kind) == schedule.SpreadReplica {
		c.count("moves to another zone")
	}
	if e.Kind != clusterevent.Operator || !strings.Contains(reason, "has a load of") {
		return
	}
	switch schedule.Kind(kind) {
	case schedule.SplitRange:
		c.count("splits by load")
	case schedule.TransferLeader:
		c.count("transfers by load")
	case schedule.MoveReplica:
		c.count("moves by load")
	}
}
