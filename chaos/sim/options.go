package sim

import (
	"fmt"
	"math/rand/v2"

	"github.com/vipkv/vipkv/proto/fault"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// Options are all parameters of a run. They are drawn before it starts and printed with a failure.
type Options struct {
	Seed     uint64
	Duration int64 // length of the phase with faults, in ns

	Stores    int
	TickNS    int64 // tick interval of the replica cores
	SlowDisks bool  // ten times the usual latency
	// ClockSpread is the largest error of a store's clock at the start, in ns, in either direction.
	ClockSpread int64

	// The network: latency in ns one way, and chances for each message.
	LatencyLo, LatencyHi int64
	Loss, Duplicate      float64
	Reorder              float64

	// Clients.
	Think            int64   // mean pause between a client's operations, in ns
	DelayedProposals float64 // chance that a proposal is delayed by up to 3 s
	// WrongClocks is the chance, before each operation, that the client's clock jumps. 0: clients' clocks are right.
	WrongClocks float64
	// ProbeReads makes each leader confirm a read whenever it has committed entries (oracle.probe).
	ProbeReads bool

	// RangesMax is the number of ranges, besides the system range, at which the nemesis stops splitting.
	RangesMax int
	Faults    []string // enabled fault classes
	FaultGap  int64    // mean time between two faults

	// Limits of the replica cores; see replica.Config.
	Election, Heartbeat         int
	MessageBytes, ApplyingBytes uint64
	Inflight, CacheBytes        int
	QueueCount                  int
	TruncateEntries, LogEntries uint64

	Quirks []fault.Quirk // active quirks; none without the tag chaos

	Upper UpperOptions

	// Plan has the faults of the run if Planned is true. Otherwise they are drawn.
	Plan    []Entry
	Planned bool
}

func (o *Options) String() string { return fmt.Sprintf("%+v", *o) }

// DrawOptions draws the options of a seed. Some runs have few fault classes, others all, and tuning constants are
// at their extremes.
func DrawOptions(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x0907))
	o := Options{
		Seed:     seed,
		Duration: between(r, 20, 40) * sec,
		Stores:   []int{3, 4, 4, 5, 5}[r.IntN(5)],
		TickNS:   []int64{50, 100}[r.IntN(2)] * ms,

		LatencyLo: 100 * us,
		LatencyHi: []int64{1, 5, 20}[r.IntN(3)] * ms,
		Loss:      []float64{0, 0, 0.005, 0.03}[r.IntN(4)],
		Duplicate: []float64{0, 0, 0.02}[r.IntN(3)],
		Reorder:   []float64{0, 0, 0.001, 0.01}[r.IntN(4)],

		Think:            between(r, 5, 40) * ms,
		DelayedProposals: []float64{0, 0.01, 0.04}[r.IntN(3)],
		WrongClocks:      0.1,
		SlowDisks:        chance(r, 0.3),

		RangesMax: 2 + r.IntN(6),
		FaultGap:  drawFaultGap(r),

		Election:  []int{5, 10}[r.IntN(2)],
		Heartbeat: 1 + r.IntN(2),
	}
	drawLimits(r, &o)
	o.Upper = drawUpper(seed)
	o.ClockSpread = []int64{0, 10 * ms, sec, 3600 * sec}[r.IntN(4)]
	o.Quirks = fault.Draw(seed)
	for _, f := range faultClasses() {
		if chance(r, 0.7) {
			o.Faults = append(o.Faults, f.name)
		}
	}
	o.ProbeReads = chance(r, 0.1)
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

func drawLimits(r *rand.Rand, o *Options) {
	d := replica.DefaultConfig()
	o.MessageBytes = []uint64{1, 300, d.MessageBytesMax}[r.IntN(3)]
	o.ApplyingBytes = []uint64{1, 500, d.ApplyingBytesMax, d.ApplyingBytesMax}[r.IntN(4)]
	o.Inflight = []int{2, 16, d.InflightMessages}[r.IntN(3)]
	o.CacheBytes = []int{0, 512, d.CacheBytesMax}[r.IntN(3)]
	o.QueueCount = []int{3, d.QueueCountMax, d.QueueCountMax}[r.IntN(3)]
	o.TruncateEntries = uint64(between(r, 4, 64))
	o.LogEntries = o.TruncateEntries + uint64(between(r, 4, []int64{16, 60, 200}[r.IntN(3)]))
}

func (o *Options) coreConfig() replica.Config {
	c := replica.DefaultConfig()
	c.ElectionTicks, c.HeartbeatTicks = o.Election, o.Heartbeat
	c.MessageBytesMax, c.ApplyingBytesMax = o.MessageBytes, o.ApplyingBytes
	c.InflightMessages, c.CacheBytesMax = o.Inflight, o.CacheBytes
	c.QueueCountMax = o.QueueCount
	c.TruncateEntries, c.LogEntriesMax = o.TruncateEntries, o.LogEntries
	return c
}
