package sim

import (
	"math/rand/v2"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Options are all parameters of a run. They are drawn before it starts and printed with a failure.
type Options struct {
	Seed     uint64
	Duration int64 // length of the phase with faults, in ns

	Stores    int
	Zones     int   // the first stores are dealt out to this many zones; 0: they name none
	TickNS    int64 // tick interval of the replica cores
	SlowDisks bool  // the upper bound of the disks' latency is ten times as high
	// Workers lists the numbers of replica cores, each with an applier, from which a store draws one at each boot.
	Workers []int
	// PromptHandoffs turns off the fault that delays one handoff between cores in twenty by up to 2 s.
	PromptHandoffs bool
	// ClockSpread is the largest error of a store's clock at the start, in ns, in either direction.
	ClockSpread int64

	// The network: the bounds of the one-way latency in ns, and the probabilities that a message is lost, duplicated, or
	// delivered out of order.
	LatencyLo, LatencyHi int64
	Loss, Duplicate      float64
	Reorder              float64

	// Clients.
	Think            int64   // think time: mean pause between a client's operations, in ns
	DelayedProposals float64 // chance that a proposal is delayed by up to 3 s
	// WrongClocks is the chance that a client's clock jumps before an operation. If it is 0, clients' clocks are exact.
	WrongClocks float64
	// ProbeReads makes each leader confirm an extra read by a quorum round whenever its commit index advances
	// (replicaChecker.probeRead).
	ProbeReads bool
	// Tables makes each node load rows, which bypass the log where they can (tables.go).
	Tables bool

	// RangesMax limits splits by the nemesis: it stops at this many ranges, not counting the system range.
	RangesMax int
	Faults    []string // enabled fault classes
	FaultGap  int64    // approximate mean time between two faults, in ns

	Core replica.Config // the timeouts and limits of the replica cores

	Quirks []fault.Quirk // active quirks (see proto/fault); none without the tag chaos

	Upper UpperOptions

	// Plan has the faults of the run if Planned is true. Otherwise Plan is ignored, and the faults are drawn from the
	// seed.
	Plan    []Entry
	Planned bool
}

// DrawOptions draws the options of a seed. Each run gets a random subset of the fault classes, and limits are often set
// to extreme values.
func DrawOptions(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x0907))
	o := Options{
		Seed:     seed,
		Duration: between(r, 20, 40) * sec,
		Stores:   oneOf(r, 3, 4, 4, 5, 5),
		TickNS:   oneOf[int64](r, 50, 100) * ms,

		LatencyLo: 100 * us,
		LatencyHi: oneOf[int64](r, 1, 5, 20) * ms,
		Loss:      oneOf(r, 0, 0, 0.005, 0.03),
		Duplicate: oneOf(r, 0, 0, 0.02),
		Reorder:   oneOf(r, 0, 0, 0.001, 0.01),

		Think:            between(r, 5, 40) * ms,
		DelayedProposals: oneOf(r, 0, 0.01, 0.04),
		WrongClocks:      0.1,
		SlowDisks:        chance(r, 0.3),

		RangesMax: 2 + r.IntN(6),
		FaultGap:  drawFaultGap(r),

		Core: drawCore(r),
	}
	o.Upper = drawUpper(seed)
	o.ClockSpread = oneOf[int64](r, 0, 10*ms, sec, 3600*sec)
	o.Quirks = fault.Draw(seed)
	for _, f := range commonFaults() {
		if chance(r, 0.7) {
			o.Faults = append(o.Faults, f.name)
		}
	}
	o.ProbeReads = chance(r, 0.1)
	o.Workers = oneOf(r, []int{1}, []int{2}, []int{workersMax}, []int{1, 2, 4, workersMax})
	o.Tables = seed > 50 && seed%9 == 0 // the seeds that have found faults must keep their runs
	if seed%5 == 0 {                    // instead of a draw, so that the other options of a seed do not depend on it
		o.Zones = 2 + int(seed/5%2)
		for _, f := range zoneFaults() {
			o.Faults = append(o.Faults, f.name)
		}
	}
	return o
}

// drawFaultGap draws the mean time between faults. In most runs faults overlap; in a quarter of them a fault
// usually ends before the next one begins.
func drawFaultGap(r *rand.Rand) int64 {
	if chance(r, 0.25) {
		return between(r, 3000, 6000) * ms
	}
	return between(r, 300, 2000) * ms
}

func drawCore(r *rand.Rand) replica.Config {
	c := replica.DefaultConfig()
	c.ElectionTicks, c.HeartbeatTicks = oneOf(r, 5, 10), oneOf(r, 1, 2)
	c.MessageBytesMax = oneOf(r, 1, 300, c.MessageBytesMax)
	c.ApplyingBytesMax = oneOf(r, 1, 500, c.ApplyingBytesMax, c.ApplyingBytesMax)
	c.InflightMessages = oneOf(r, 2, 16, c.InflightMessages)
	c.CacheBytesMax = oneOf(r, 0, 512, c.CacheBytesMax)
	c.QueueCountMax = oneOf(r, 3, c.QueueCountMax, c.QueueCountMax)
	c.TruncateEntries = uint64(between(r, 4, 64))
	c.LogEntriesMax = c.TruncateEntries + uint64(between(r, 4, oneOf[int64](r, 16, 60, 200)))
	c.StuckTicks = oneOf(r, 0, c.StuckTicks)
	return c
}
