package monitor

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	stepMs         = 5_000
	minuteMs       = 60_000
	recentWindowMs = 10 * minuteMs
	windowMaxMs    = 6 * 60 * minuteMs
	// The two tiers share 4 MiB (I1).
	recentBytesMax, minutesBytesMax = 1 << 20, 3 << 20
	// stepOverheadBytes is the memory of a step besides the contents of its slices.
	stepOverheadBytes = 160
	// tenantsKept is how many of a step's busiest tenants stay when memory is short.
	tenantsKept = 20
)

// sums holds the figures of some time, while they are being added up.
type sums struct {
	startMs, measuredMs int64
	values              []float64       // each value's mean, times measuredMs
	latencies           tallies[uint32] // by index in history.latencies
	tenants             tallies[uint32]
	partial             bool // some tenants were not counted
}

func newSums(startMs int64, values int) *sums {
	return &sums{startMs: startMs, values: make([]float64, values), latencies: tallies[uint32]{}, tenants: tallies[uint32]{}}
}

func (s *sums) addValues(means []float32, measuredMs int64) {
	s.measuredMs += measuredMs
	for i, v := range means {
		s.values[i] += float64(v) * float64(measuredMs)
	}
}

// step is the compact form of sums. Its slices never change.
type step struct {
	startMs, measuredMs int64
	values              []float32 // means
	latencies           []byte
	busiest, others     []byte // tenants
	partial             bool   // some tenants are missing
}

func (s *step) bytes() int {
	return stepOverheadBytes + 4*cap(s.values) + cap(s.latencies) + cap(s.busiest) + cap(s.others)
}

func (s *sums) compact() step {
	out := step{startMs: s.startMs, measuredMs: s.measuredMs, partial: s.partial, values: make([]float32, len(s.values))}
	for i, v := range s.values {
		out.values[i] = float32(v / float64(max(s.measuredMs, 1)))
	}
	encode := func(from tallies[uint32], ids []uint32) (encoded []byte) {
		for _, id := range ids {
			encoded = appendTally(encoded, id, from[id])
		}
		return slices.Clone(encoded) // without spare capacity
	}
	out.latencies = encode(s.latencies, slices.Collect(maps.Keys(s.latencies)))
	ids := busiestFirst(s.tenants)
	kept := min(len(ids), tenantsKept)
	out.busiest, out.others = encode(s.tenants, ids[:kept]), encode(s.tenants, ids[kept:])
	return out
}

// busiestFirst returns the ids of the tallies by descending number of calls.
func busiestFirst(all tallies[uint32]) []uint32 {
	type entry struct {
		id    uint32
		calls uint64
	}
	entries := make([]entry, 0, len(all))
	for id, t := range all {
		entries = append(entries, entry{id, t.calls})
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(b.calls, a.calls), cmp.Compare(a.id, b.id)) })
	ids := make([]uint32, len(entries))
	for i, e := range entries {
		ids[i] = e.id
	}
	return ids
}

// tier is a sequence of steps, the oldest first.
type tier struct {
	steps []step
	bytes int
}

// push appends a step, and drops what is older than keepMs or does not fit into bytesMax.
func (t *tier) push(s step, keepMs int64, bytesMax int) {
	t.steps, t.bytes = append(t.steps, s), t.bytes+s.bytes()
	dropOldest := func() {
		t.bytes -= t.steps[0].bytes()
		t.steps = slices.Delete(t.steps, 0, 1)
	}
	for t.steps[0].startMs < s.startMs-keepMs {
		dropOldest()
	}
	for i := 0; i < len(t.steps) && t.bytes > bytesMax; i++ {
		if old := &t.steps[i]; len(old.others) > 0 {
			t.bytes -= cap(old.others)
			old.others, old.partial = nil, true
		}
	}
	for t.bytes > bytesMax {
		dropOldest()
	}
}

// history holds a node's steps.
type history struct {
	values []string // the names of step.values; immutable

	mu              sync.Mutex
	latencies       []string // the names of histograms, by id; only grows
	recent, minutes tier
	minute          *sums // the minute in progress, or nil
}

// add appends one step of five seconds. partial says that some tenants were not counted.
func (h *history) add(startMs, measuredMs int64, means []float32, latencies tallies[string], tenants tallies[uint32], partial bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := newSums(startMs, len(means))
	s.addValues(means, measuredMs)
	s.tenants, s.partial = tenants, partial
	for name, t := range latencies {
		s.latencies[h.latencyIDLocked(name)] = t
	}
	h.addLocked(s)
}

func (h *history) latencyIDLocked(name string) uint32 {
	id := slices.Index(h.latencies, name)
	if id < 0 {
		id, h.latencies = len(h.latencies), append(h.latencies, name)
	}
	return uint32(id)
}

func (h *history) endMinuteLocked() {
	if h.minute != nil {
		h.minutes.push(h.minute.compact(), windowMaxMs, minutesBytesMax)
		h.minute = nil
	}
}

// addLocked appends a step of five seconds to both tiers.
func (h *history) addLocked(s *sums) {
	compact := s.compact()
	h.recent.push(compact, recentWindowMs, recentBytesMax)

	if minute := s.startMs - s.startMs%minuteMs; h.minute == nil || h.minute.startMs != minute {
		h.endMinuteLocked()
		h.minute = newSums(minute, len(s.values))
	}
	h.minute.addValues(compact.values, s.measuredMs)
	h.minute.partial = h.minute.partial || s.partial
	for id, t := range s.latencies {
		h.minute.latencies.of(id).add(t)
	}
	for id, t := range s.tenants {
		h.minute.tenants.of(id).add(t)
	}
}

// read adds up the stored steps that begin in each step of the request.
func (h *history) read(req *internalpb.StepsRequest) (*internalpb.StepsResponse, error) {
	h.mu.Lock()
	resp := &internalpb.StepsResponse{Values: h.values, Latencies: h.latencies}
	stored := slices.Clone(h.recent.steps)
	if req.ByMinute {
		if stored = slices.Clone(h.minutes.steps); h.minute != nil {
			stored = append(stored, h.minute.compact())
		}
	}
	h.mu.Unlock()

	wanted := make(map[uint32]bool, len(req.TenantIds))
	for _, id := range req.TenantIds {
		wanted[id] = true
	}
	all := make([]*sums, req.Count)
	for i := range all {
		all[i] = newSums(0, len(h.values))
	}
	for _, s := range stored {
		i := (s.startMs - req.StartMs) / req.StepMs
		if s.startMs < req.StartMs || i >= int64(len(all)) {
			continue
		}
		all[i].addValues(s.values, s.measuredMs)
		parts := [][]byte{s.latencies}
		if req.Tenants {
			parts, resp.Partial = [][]byte{s.busiest, s.others}, resp.Partial || s.partial
		}
		for _, part := range parts {
			if err := eachTally(part, func(id uint32, t *tally) {
				if len(wanted) == 0 || wanted[id] {
					all[i].latencies.of(id).add(t)
				}
			}); err != nil {
				return nil, err
			}
		}
	}
	for _, s := range all {
		c := s.compact()
		resp.Steps = append(resp.Steps, &internalpb.FigureStep{MeasuredMs: c.measuredMs, Values: c.values, Tallies: c.latencies})
	}
	return resp, nil
}

// recentIsPartial reports whether a step of the last minute lacks some tenants.
func (h *history) recentIsPartial() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	steps := h.recent.steps
	return slices.ContainsFunc(steps[max(len(steps)-minuteMs/stepMs, 0):], func(s step) bool { return s.partial })
}
