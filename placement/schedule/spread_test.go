package schedule

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// The times of the model, in rounds of 200 ms, and the figures of its nodes.
const (
	second        = 5
	loadInterval  = 10*second + 2
	modelCapacity = 10_000
)

// demand is the load that clients put on one range.
type demand struct {
	load, writeShare float64
	shape            vipkvpb.LoadShape
	phase            float64 // of its drift
	leader           proto.StoreID
	since            int // the round from which leader has counted it
}

// loadSim is a sim whose ranges have a load. Each load drifts by a tenth within minutes, and each measurement is up to
// 5 % off. A step takes 0.8 s on average, and the pieces of a split differ by up to a third.
type loadSim struct {
	*sim
	t      *testing.T
	now    int
	demand map[proto.RangeID]*demand
	silent bool // the stores report no load

	splitAt func(r *simRange, key []byte) // carries out a split at a key; set if the ranges have keys
}

// newLoadSim returns a cluster that is balanced by numbers.
func newLoadSim(t *testing.T, seed uint64, stores, ranges int) *loadSim {
	s := &loadSim{sim: newSim(seed, stores, ranges), t: t, demand: map[proto.RangeID]*demand{}}
	s.run(60 * second)
	if what := s.unsettled(); what != "" {
		t.Fatal(what)
	}
	s.slow, s.trace = 0.5, nil
	return s
}

func (s *loadSim) burst(id proto.RangeID, load, writeShare float64, shape vipkvpb.LoadShape) {
	s.demand[id] = &demand{load: load, writeShare: writeShare, shape: shape, phase: s.rng.Float64() * 2 * math.Pi}
}

func (s *loadSim) loadNow(d *demand) float64 {
	return d.load * (1 + 0.05*math.Sin(d.phase+2*math.Pi*float64(s.now)/(180*second)))
}

func (s *loadSim) find(id proto.RangeID) *Range { return &s.ranges[id-1].Range }

func (s *loadSim) report(store proto.StoreID) {
	report := &internalpb.LoadReport{Capacity: modelCapacity, BusyFrom: modelCapacity / 10}
	for _, r := range s.ranges {
		if d := s.demand[r.ID()]; d != nil && r.Leader == store && s.now-d.since > loadInterval/2 {
			load := s.loadNow(d) * (0.95 + 0.1*s.rng.Float64())
			report.Ranges = append(report.Ranges, &vipkvpb.RangeLoad{RangeId: uint64(r.ID()), Shape: d.shape,
				EpochVersion: r.Desc.Epoch.Version, ReadLoad: load * (1 - d.writeShare), WriteLoad: load * d.writeShare})
		}
	}
	s.planner.ReportLoad(store, report, loadInterval, s.find)
}

func (s *loadSim) splitByLoad(r *simRange, pieces int) {
	d, weights, total := s.demand[r.ID()], make([]float64, pieces), 0.0
	if d.shape != vipkvpb.LoadShape_LOAD_SHAPE_SPREAD && d.shape != vipkvpb.LoadShape_LOAD_SHAPE_JOINED {
		s.t.Fatalf("range %d with the shape %v is split", r.ID(), d.shape)
	}
	for i := range weights {
		weights[i] = 0.67 + 0.66*s.rng.Float64()
		total += weights[i]
	}
	r.Desc = gproto.Clone(r.Desc).(*internalpb.Descriptor)
	r.Desc.Epoch.Version++
	for i, w := range weights {
		piece := r
		if i > 0 {
			s.addRange(uint64(len(s.ranges) + 1))
			piece = s.ranges[len(s.ranges)-1]
			id := piece.ID()
			piece.Desc = gproto.Clone(r.Desc).(*internalpb.Descriptor)
			piece.Desc.RangeId, piece.Leader = uint64(id), proto.StoreID(r.Desc.Replicas[s.rng.IntN(3)].StoreId)
		}
		s.burst(piece.ID(), d.load*w/total, d.writeShare, d.shape)
	}
}

func (s *loadSim) run(rounds int) {
	for range rounds {
		s.now++
		for _, r := range s.ranges {
			if d := s.demand[r.ID()]; d != nil && d.leader != r.Leader {
				d.leader, d.since = r.Leader, s.now
			}
		}
		for i := range s.stores {
			if (s.now+17*i)%loadInterval == 0 && !s.silent {
				s.report(proto.StoreID(i + 1))
			}
		}
		s.decide()
		for _, id := range s.planner.RangesWithOperator() {
			r := s.ranges[id-1]
			switch req := s.planner.Step(&r.Range); {
			case req == nil || s.rng.Float64() < s.slow || s.rng.Float64() < s.slow:
			case req.GetSplit().GetKey() != nil:
				s.splitAt(r, req.GetSplit().Key)
			case req.GetSplit() != nil:
				s.splitByLoad(r, int(req.GetSplit().LoadPieces))
			default:
				if err := s.execute(r, req); err != nil {
					s.t.Fatal(err)
				}
			}
		}
	}
}

// busiest returns the true load of the busiest store, as a multiple of the mean.
func (s *loadSim) busiest() float64 {
	loads, total := make([]float64, len(s.stores)), 0.0
	for _, r := range s.ranges {
		for _, rep := range r.Desc.Replicas {
			if d := s.demand[r.ID()]; d != nil && inNewHalf(rep) {
				load := s.loadNow(d)
				if proto.StoreID(rep.StoreId) != r.Leader {
					load *= d.writeShare * followerShare
				}
				loads[rep.StoreId-1] += load
				total += load
			}
		}
	}
	return slices.Max(loads) * float64(len(loads)) / total
}

// byLoad returns the events of the operators that began because of load.
func (s *loadSim) byLoad() []string {
	return slices.DeleteFunc(slices.Clone(s.trace), func(e string) bool { return !strings.Contains(e, "a load of") })
}

func (s *loadSim) fail(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(s.trace, "\n"))
}

// settles requires balance after 90 s, and then no further operator and no imbalance for 5 minutes.
func (s *loadSim) settles() {
	s.t.Helper()
	s.run(90 * second)
	s.begun, s.trace = 0, append(s.trace, "90 s have passed")
	for range 300 {
		if s.busiest() > 1.25 || s.begun > 0 {
			s.fail("the busiest store has %.2f times the mean, and %d operators began after 90 s", s.busiest(), s.begun)
		}
		s.run(second)
	}
}

const spreadShape, singleShape = vipkvpb.LoadShape_LOAD_SHAPE_SPREAD, vipkvpb.LoadShape_LOAD_SHAPE_SINGLE

func TestBurstIsBalancedAndThenNothingMoves(t *testing.T) {
	seeds := uint64(10)
	if testing.Short() {
		seeds = 1
	}
	for _, stores := range []int{3, 4, 6} {
		for _, writeShare := range []float64{0, 0.5, 1} {
			for seed := range seeds {
				t.Run(fmt.Sprintf("%d stores, writes %v, seed %d", stores, writeShare, seed), func(t *testing.T) {
					s := newLoadSim(t, seed, stores, 8)
					s.run(int(seed) * 7 % loadInterval)
					s.burst(2, 8000, writeShare, spreadShape)
					s.settles()
				})
			}
		}
	}
}

func TestWritesAreSplitIntoFewPieces(t *testing.T) {
	s := newLoadSim(t, 1, 3, 8)
	before := len(s.ranges)
	s.burst(2, 8000, 1, spreadShape)
	s.settles()
	if pieces := len(s.ranges) - before + 1; pieces != 3 {
		s.fail("%d pieces for three stores", pieces)
	}
}

func TestBalancedPoolWaitsOutAMildUnevenness(t *testing.T) {
	s := newLoadSim(t, 1, 3, 8)
	s.burst(2, 8000, 0, spreadShape)
	s.settles()
	scale := func(factor float64) {
		for id, d := range s.demand {
			if s.find(id).Leader == 1 {
				d.load *= factor
			}
		}
	}
	scale(1.6)
	s.run(2 * loadInterval)
	scale(1 / 1.6)
	if s.run(4 * loadInterval); s.begun > 0 {
		s.fail("%d operators began after two uneven intervals", s.begun)
	}
	scale(1.6)
	s.settles()
}

func TestNewStoresTakeTheirShareOfTheLoad(t *testing.T) {
	for seed := range uint64(2) {
		s := newLoadSim(t, seed, 3, 4)
		s.burst(2, 8000, 0.7, spreadShape)
		s.settles()
		for range 3 {
			s.join(nil)
		}
		s.settles()
	}
}

func TestLeadersMoveBeforeReplicas(t *testing.T) {
	s := newLoadSim(t, 1, 4, 48)
	for _, r := range s.ranges[1:] {
		s.burst(r.ID(), 100, 0, spreadShape)
		if r.Leader == 1 {
			s.demand[r.ID()].load = 200
		}
	}
	s.settles()
	for _, e := range s.byLoad() {
		if !strings.Contains(e, string(TransferLeader)) {
			s.fail("not a transfer: %s", e)
		}
	}
}

func TestHotKeysAreSeparatedAndNeverSplit(t *testing.T) {
	s := newLoadSim(t, 1, 5, 20)
	var hot []*simRange
	for _, r := range s.ranges[1:] {
		if r.Leader == 2 && len(hot) < 2 {
			hot = append(hot, r)
			s.burst(r.ID(), 3000, 0, singleShape)
		}
	}
	s.run(400 * second)
	if hot[0].Leader == hot[1].Leader || len(s.byLoad()) != 1 {
		s.fail("the hot keys are on stores %d and %d", hot[0].Leader, hot[1].Leader)
	}
}

func TestLoadThatNeedsNoChange(t *testing.T) {
	for name, play := range map[string]func(*loadSim){
		"light":    func(s *loadSim) { s.burst(2, modelCapacity/20, 1, spreadShape) },
		"in order": func(s *loadSim) { s.burst(2, 8000, 1, vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL) },
		"system":   func(s *loadSim) { s.burst(proto.SystemRange, 8000, 1, spreadShape) },
		"short": func(s *loadSim) {
			s.burst(2, 8000, 1, spreadShape)
			s.run(15 * second)
			s.demand[2].load = 0
		},
		"no other store can lead": func(s *loadSim) {
			for i := range s.draining {
				s.draining[i] = proto.StoreID(i+1) != s.ranges[1].Leader
			}
			s.burst(2, 8000, 1, spreadShape)
		},
	} {
		s := newLoadSim(t, 1, 3, 6)
		play(s)
		if s.run(120 * second); len(s.byLoad()) > 0 {
			s.fail("%s: something changed", name)
		}
	}
}

func TestJoinedLoadIsSplitOnlyInALargePool(t *testing.T) {
	for stores, want := range map[int]bool{3: false, 5: false, 6: true} {
		s := newLoadSim(t, 1, stores, 6)
		before := len(s.ranges)
		s.burst(2, 8000, 1, vipkvpb.LoadShape_LOAD_SHAPE_JOINED)
		if s.run(120 * second); len(s.ranges) > before != want {
			s.fail("%d stores: %d ranges have become %d", stores, before, len(s.ranges))
		}
	}
}

func TestColdTicks(t *testing.T) {
	s := newLoadSim(t, 1, 3, 3)
	cold := func(rounds int) uint64 {
		for range rounds {
			s.run(1)
			s.planner.ColdTicks(s.find(2))
		}
		return s.planner.ColdTicks(s.find(2))
	}
	if got := cold(loadInterval); got != 0 {
		t.Errorf("cold for %d ticks before a load could have been reported", got)
	}
	s.burst(2, coldShare*modelCapacity/2, 1, spreadShape)
	if got := cold(3 * loadInterval); got != 4*loadInterval-1 {
		t.Errorf("with a trickle of load, cold for %d ticks", got)
	}
	s.demand[2].load *= 4
	if got := cold(2 * loadInterval); got != 0 {
		t.Errorf("a warm range is cold for %d ticks", got)
	}
	s.demand[2].load = 0
	if got := cold(4 * loadInterval); got < 3*loadInterval || got >= 4*loadInterval {
		t.Errorf("after the load has ended, cold for %d ticks", got)
	}
	s.silent = true
	if got := cold(3 * loadInterval); got != 0 {
		t.Errorf("without reports, cold for %d ticks", got)
	}
}

func TestPiecesOfASplitAreNotCold(t *testing.T) {
	s := newLoadSim(t, 1, 6, 4)
	s.burst(2, modelCapacity/9, 0, spreadShape)
	s.run(90 * second)
	last := s.find(proto.RangeID(len(s.ranges)))
	if load := s.demand[last.ID()].load; load >= coldShare*modelCapacity {
		s.fail("the last piece has a load of %.0f, which is never cold", load)
	}
	for range 4 * loadInterval {
		if s.run(1); s.planner.ColdTicks(last) > 0 {
			s.fail("a piece is cold while the load lasts")
		}
	}
}

func TestTopRangesLeavesOutAReportFromBeforeASplit(t *testing.T) {
	r := &Range{Desc: &internalpb.Descriptor{RangeId: 2, Epoch: &internalpb.Epoch{Version: 1}}}
	p := &Planner{traffic: traffic{ranges: []*rangeTraffic{{r: r, last: &vipkvpb.RangeLoad{RangeId: 2, EpochVersion: 1, WriteLoad: 9}}}}}
	before := p.TopRanges(10)
	r.Desc.Epoch.Version++
	if after := p.TopRanges(10); len(before) != 1 || len(after) != 0 {
		t.Errorf("before the split %v, and after it %v", before, after)
	}
}
