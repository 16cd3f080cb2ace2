// Package traffic measures the load of the ranges that a store leads, and finds the keys at which a range splits into
// pieces of equal load.
//
// The executor passes each command to Meter.Count, which adds to atomic counters and rarely copies a key. Once in an
// interval, Meter.Collect turns the counters into rates for the placement driver. The choice of samples depends only on
// the order of the commands, so the simulator can replay it.
package traffic

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// unit is the work of a small put in the counters, which are integers.
	unit = 1000
	// strideMin is the least mean work between two samples. It keeps the samples of quiet ranges few.
	strideMin = 4 * unit
	// samplesMax bounds the samples of a range. An interval yields about half as many.
	samplesMax = 512
	// listedMax bounds the ranges of one report, and listedFrom is the least load that gets a range into it.
	listedMax, listedFrom = 256, 1.0
)

// Command is what Count needs to know of one command.
type Command struct {
	Range proto.RangeID
	Epoch uint64 // the version of the range's epoch
	Key   []byte // a replicated key; Count keeps no reference to it
	// Low and High are the least and greatest key of a transaction with several keys, and otherwise nil. Count keeps no
	// reference to them.
	Low, High []byte
	Write     bool
	Bytes     int
	Work      float64 // in small puts, including that of the shed calls for which the command stands
}

// Meter counts commands by range. It is safe for concurrent use, but only one goroutine may call Collect.
type Meter struct {
	clock func() time.Duration

	ranges        sync.Map // proto.RangeID to *counter
	followerWork  atomic.Uint64
	lastCollected time.Duration // owned by Collect
}

// New returns a meter. The clock must be monotonic.
func New(clock func() time.Duration) *Meter { return &Meter{clock: clock, lastCollected: clock()} }

// counter has the commands of one range at one version.
type counter struct {
	epoch         uint64
	reads, writes tally
	stride        atomic.Uint64 // the mean work between two samples; changed only under mu

	// Owned by Collect.
	since  time.Duration // when the tallies were last zero
	listed bool          // the last report listed the range with a load of at least listedFrom
	// prefixes is from the last interval that had enough samples. Until one had (judged), it is from the samples so far.
	prefixes []prefixShare
	judged   bool

	mu      sync.Mutex
	samples [][]byte // in the order of their commands
	extents []extent // one for each sample
	sorted  [][]byte // the samples of the last interval, if their shape allows a split
}

type tally struct {
	commands    atomic.Uint64 // never reset, because it seeds the choice of samples
	bytes, work atomic.Uint64
	collected   uint64 // commands at the last Collect, which owns it
}

// take returns the rates since the last call.
func (t *tally) take(seconds float64) (commands, bytes, load float64) {
	n := t.commands.Load() - t.collected
	t.collected += n
	return float64(n) / seconds, float64(t.bytes.Swap(0)) / seconds, float64(t.work.Swap(0)) / unit / seconds
}

// Count counts a command that this store has evaluated as leader. A new version of the range starts from zero.
func (m *Meter) Count(cmd *Command) {
	found, _ := m.ranges.Load(cmd.Range)
	c, _ := found.(*counter)
	if c == nil || c.epoch < cmd.Epoch {
		c = &counter{epoch: cmd.Epoch, since: m.clock()}
		c.stride.Store(strideMin)
		m.ranges.Store(cmd.Range, c) // a race loses a few commands
	} else if c.epoch > cmd.Epoch {
		return
	}
	t, work := &c.reads, uint64(cmd.Work*unit)
	if cmd.Write {
		t = &c.writes
	}
	t.bytes.Add(uint64(cmd.Bytes))
	t.work.Add(work)
	// A command is sampled with a chance in proportion to its work. Taking every nth would fall into step with clients
	// that visit their keys in turn.
	if scramble(t.commands.Add(1))*c.stride.Load()>>24 < work {
		c.sample(cmd)
	}
}

// CountFollowerRead counts the work of a read that any replica could answer. It belongs to the store and not to a
// range, because it does not follow the range's leader.
func (m *Meter) CountFollowerRead(work float64) { m.followerWork.Add(uint64(work * unit)) }

// scramble maps consecutive numbers to numbers of 24 bits that look random.
func scramble(n uint64) uint64 {
	n *= 0x9e3779b97f4a7c15
	return (n ^ n>>32) * 0xd6e8feb86659fd93 >> 40
}

// sample keeps a key. When the samples are full, it drops every second one, and halves the chance of later ones.
func (c *counter) sample(cmd *Command) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.samples = append(c.samples, bytes.Clone(subject(cmd.Key)))
	c.extents = append(c.extents, extent{bytes.Clone(cmd.Low), bytes.Clone(cmd.High), cmd.Write})
	if len(c.samples) < samplesMax {
		return
	}
	for i := range samplesMax / 2 {
		c.samples[i], c.extents[i] = c.samples[2*i], c.extents[2*i]
	}
	c.samples = slices.Delete(c.samples, samplesMax/2, samplesMax)
	c.extents = slices.Delete(c.extents, samplesMax/2, samplesMax)
	c.stride.Store(2 * c.stride.Load())
}

// Collect ends an interval. It returns the busiest ranges, the busiest first, and the load of all else. A range that
// has become idle is listed once more. leads reports whether this store leads a range at a version; Collect forgets the
// others. A range that was counted for under half of the interval is left for the next call.
func (m *Meter) Collect(leads func(id proto.RangeID, epoch uint64) bool) (ranges []*vipkvpb.RangeLoad, other float64) {
	now := m.clock()
	interval := now - m.lastCollected
	if interval <= 0 {
		return nil, 0
	}
	m.lastCollected = now
	var all []*vipkvpb.RangeLoad
	listedBefore := map[uint64]bool{}
	m.ranges.Range(func(key, value any) bool {
		id, c := key.(proto.RangeID), value.(*counter)
		switch {
		case !leads(id, c.epoch):
			m.ranges.CompareAndDelete(id, c)
		case now-c.since > interval/2:
			l := c.collect(id, now)
			listedBefore[l.RangeId], c.listed = c.listed, total(l) >= listedFrom
			if all = append(all, l); l.Reads+l.Writes == 0 {
				m.ranges.CompareAndDelete(id, c)
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b *vipkvpb.RangeLoad) int {
		return cmp.Or(cmp.Compare(total(b), total(a)), cmp.Compare(a.RangeId, b.RangeId))
	})
	other = float64(m.followerWork.Swap(0)) / unit / interval.Seconds()
	for _, l := range all {
		if len(ranges) < listedMax && (total(l) >= listedFrom || listedBefore[l.RangeId]) {
			ranges = append(ranges, l)
		} else {
			other += total(l)
		}
	}
	return ranges, other
}

func total(l *vipkvpb.RangeLoad) float64 { return l.ReadLoad + l.WriteLoad }

// collect returns the counter's rates and resets it. Samples that are too few to judge stay for the next interval.
func (c *counter) collect(id proto.RangeID, now time.Duration) *vipkvpb.RangeLoad {
	seconds := (now - c.since).Seconds()
	c.since = now
	l := &vipkvpb.RangeLoad{RangeId: uint64(id), EpochVersion: c.epoch}
	l.Reads, l.ReadBytes, l.ReadLoad = c.reads.take(seconds)
	l.Writes, l.WrittenBytes, l.WriteLoad = c.writes.take(seconds)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stride.Store(max(strideMin, uint64(total(l)*seconds*unit)/(samplesMax/2)))
	c.sorted = nil
	if len(c.samples) >= samplesMin || !c.judged {
		c.prefixes = prefixShares(slices.SortedFunc(slices.Values(c.samples), bytes.Compare))
		divideByKind(c.prefixes, c.samples, c.extents)
	}
	if len(c.samples) >= samplesMin {
		l.Shape, l.HotSpot = judge(c.samples)
		c.judged = true
		if l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_SPREAD {
			c.sorted = c.samples
			if joined(c.sorted, c.extents) {
				l.Shape = vipkvpb.LoadShape_LOAD_SHAPE_JOINED
			}
		}
		c.samples, c.extents = nil, nil
	}
	return l
}

// SplitKeys returns, in descending order, the keys that cut a range into up to the given number of pieces with equal
// load. No key lies inside a stream. It returns nil unless the last Collect found the load of this version spread
// or joined.
func (m *Meter) SplitKeys(id proto.RangeID, epoch uint64, pieces int) [][]byte {
	found, _ := m.ranges.Load(id)
	c, _ := found.(*counter)
	if c == nil || c.epoch != epoch {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return cuts(c.sorted, pieces)
}
