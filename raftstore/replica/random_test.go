package replica

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"testing"
	"testing/cryptotest"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

var (
	seedCount = flag.Int("seeds", 120, "how many seeds TestRandomSteps runs")
	firstSeed = flag.Uint64("from", 1, "the first seed of TestRandomSteps")
	oneSeed   = flag.Uint64("seed", 0, "run only this seed, and log its events")
)

// TestRandomSteps runs a few hundred random steps for each seed: proposals, faults, and single pieces of work. Then it
// ends all faults, and checks that every range serves and that no acknowledged write is lost (trial.finish).
// Each odd seed runs a second time, with merges.
func TestRandomSteps(t *testing.T) {
	first, count := *firstSeed, uint64(*seedCount)
	if *oneSeed != 0 {
		first, count = *oneSeed, 1
	}
	for seed := first; seed < first+count; seed++ {
		for _, merges := range []bool{false, true}[:1+seed%2] {
			events, err := runSeed(t, seed, merges)
			if *oneSeed != 0 {
				t.Log(events)
			}
			if err != nil {
				const replay = "go test -tags assertions ./raftstore/replica -run 'TestRandomSteps$' -v -seed"
				t.Errorf("seed %d, merges %v: %v\nreplay: %s %d", seed, merges, err, replay, seed)
			}
		}
	}
}

func TestRandomStepsReplayExactly(t *testing.T) {
	for seed := range uint64(5) {
		first, _ := runSeed(t, seed, seed%2 == 0)
		if second, _ := runSeed(t, seed, seed%2 == 0); first != second {
			t.Errorf("seed %d: two runs have different events", seed)
		}
	}
}

// trial is the run of one seed.
type trial struct {
	*world
	rand *rand.Rand
	// losesStore is true if one store is destroyed after the random steps. Ranges then keep at least three voters.
	losesStore bool
	step       int // the number of the current step
	lastStep   int
	merges     bool                   // the steps include merges
	mergedAway map[proto.RangeID]bool // the ranges that have merged into others

	// ranges holds the newest descriptor that any store has published for each range.
	ranges    map[proto.RangeID]*internalpb.Descriptor
	nextRange proto.RangeID
	rangesMax int
	focus     proto.RangeID // the range whose descriptor changed last; most proposals go to it
	puts      []*put        // in the order of their proposals
	putByID   map[uint64]*put

	faults      []activeFault
	begun       int // counts the faults that have begun
	ambushes    []ambush
	inAftermath bool                      // true while trial.aftermath runs
	late        []*internalpb.RaftMessage // delayed messages
	heldSnaps   map[proto.RangeID]bool    // ranges whose range snapshots are held back
}

// put is a write of a unique key. The value equals the key.
type put struct {
	key     string
	to      proto.RangeID
	verdict Verdict // 0: no answer yet
}

// runSeed returns the events of one trial, and the first violation.
func runSeed(t *testing.T, seed uint64, merges bool) (events string, err error) {
	cryptotest.SetGlobalRandom(t, seed) // raft draws its election timeouts from it
	tr := &trial{world: newWorld(), rand: rand.New(rand.NewPCG(seed, 0)), nextRange: 3, focus: 2,
		ranges: map[proto.RangeID]*internalpb.Descriptor{}, putByID: map[uint64]*put{},
		heldSnaps: map[proto.RangeID]bool{}, merges: merges, mergedAway: map[proto.RangeID]bool{}}
	defer func() {
		if p := recover(); p != nil {
			events, err = tr.out.String(), fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	tr.start()
	tr.randomSteps()
	if err = tr.err; err == nil {
		err = tr.finish()
	}
	tr.printReplicas()
	return tr.out.String(), err
}

func (tr *trial) chance(percent int) bool { return tr.rand.IntN(100) < percent }

// between returns a random number in [lo, hi].
func (tr *trial) between(lo, hi int) int { return lo + tr.rand.IntN(hi-lo+1) }

func pick[T any](tr *trial, from ...T) T { return from[tr.rand.IntN(len(from))] }

func (tr *trial) anyStore() *testStore { return tr.stores[pick(tr, tr.ids()...)] }

// start creates the stores and one range, and elects a leader.
func (tr *trial) start() {
	tr.losesStore = tr.chance(70)
	tr.lastStep, tr.rangesMax = tr.between(50, 250), tr.between(1, 5)
	tr.cfg.TruncateEntries = pick[uint64](tr, 1, 4)
	tr.cfg.LogEntriesMax = pick[uint64](tr, 2, 4, 12)
	tr.cfg.MessageBytesMax = pick(tr, 1, tr.cfg.MessageBytesMax)
	tr.cfg.CacheBytesMax = pick(tr, 100, tr.cfg.CacheBytesMax)
	tr.cfg.StuckTicks = pick(tr, 0, 5, tr.cfg.StuckTicks)
	tr.onOutcome = tr.noteVerdict
	for i := range tr.between(3, 5) {
		tr.addStore(proto.StoreID(i + 1))
	}
	d := &internalpb.Descriptor{RangeId: 2, Epoch: &internalpb.Epoch{Version: 1, Conf: 1},
		Start: positionKey(0), End: positionKey(positionsMax), NextReplicaId: 1}
	for range tr.between(tr.votersMin(), 3) {
		id := d.NextReplicaId
		d.Replicas = append(d.Replicas, &internalpb.Replica{StoreId: id, ReplicaId: id})
		d.NextReplicaId++
	}
	tr.printf("%d stores, one is lost: %v, range %s", len(tr.stores), tr.losesStore, describe(d))
	tr.ranges[2], tr.err = d, tr.bootstrap(d)
	tr.restartAll()
	for i := 0; i < 50 && tr.leader(2) == nil; i++ {
		tr.tickAll()
		tr.stabilize()
	}
}

func (tr *trial) noteVerdict(o *Outcome) {
	if p := tr.putByID[o.Proposal]; p != nil {
		p.verdict = o.Verdict
	}
}

func (tr *trial) votersMin() int {
	if tr.losesStore {
		return 3
	}
	return 1
}

// randomSteps runs the random steps. Each seed scales the weights in its own way, because many bugs need a lot of one
// kind of step and little of another.
func (tr *trial) randomSteps() {
	var steps []func()
	for _, kind := range []struct {
		weight, scaleMin int
		run              func()
	}{
		{12, 1, tr.putSome}, {1, 0, tr.split}, {3, 1, tr.splitPastLaggard}, {12, 0, tr.change},
		{1, 0, tr.transfer}, {2, 0, tr.strandLaggard}, {1, 0, tr.silenceAnyRange},
		{10, 1, tr.tickSome}, {1, 0, tr.tickOne}, {4, 0, tr.disturbMessage}, {3, 0, tr.workOnce},
		{1, 0, tr.failAnyStore}, {1, 0, tr.cutLink}, {1, 0, tr.holdWork},
		{1, 0, tr.holdAnySnapshots}, {2, 0, tr.swapLaggard}, {1, 1, tr.endStoreFaults},
	} {
		weight := kind.weight * tr.between(kind.scaleMin, 3)
		steps = append(steps, slices.Repeat([]func(){kind.run}, weight)...)
	}
	if tr.merges {
		tr.lastStep, tr.rangesMax = tr.lastStep/2, tr.rangesMax+1
		steps = append(steps, slices.Repeat([]func(){tr.merge}, len(steps)/tr.between(4, 12))...)
	}
	settlePercent := pick(tr, 30, 70, 95)
	for ; tr.step < tr.lastStep && tr.err == nil; tr.step++ {
		tr.endFaults(func(f activeFault) bool { return f.until <= tr.step })
		pick(tr, steps...)()
		tr.collect()
		if tr.chance(settlePercent) {
			tr.rounds(roundsMax)
		} else {
			tr.rounds(tr.between(0, 3))
		}
		tr.observe()
		if tr.losesStore && tr.soleHolder() != nil && tr.chance(60) {
			return
		}
	}
}

// roundsMax is enough rounds for most work to come to rest.
const roundsMax = 30

// rounds delivers messages and does the work that is not held, at most n times. It differs from world.stabilize in
// two ways: it holds range snapshots by range, and it triggers ambushes.
func (tr *trial) rounds(n int) {
	for progress := true; progress && n > 0; n-- {
		tr.busy = false
		progress = tr.deliver()
		tr.collect()
		for _, id := range tr.ids() {
			if s := tr.stores[id]; s.up {
				s.held["snapshot"] = true // offerSnapshot does this work
				progress = s.work() || progress
				progress = tr.offerSnapshot(s) || progress
				delete(s.held, "snapshot")
			}
		}
		tr.collect()
		tr.triggerAmbushes()
		progress = progress || tr.busy
	}
}

// offerSnapshot offers the store's oldest range snapshot that is not held back, and reports whether there was one.
func (tr *trial) offerSnapshot(s *testStore) bool {
	free := func(snap SendSnapshot) bool { return !tr.heldSnaps[snap.Range] }
	i := slices.IndexFunc(s.snaps, free)
	if i < 0 {
		return false
	}
	snap := s.snaps[i]
	s.snaps = slices.Delete(s.snaps, i, i+1)
	s.offer(snap)
	return true
}

// workOnce does one piece of work on one store, even if that kind of work is held.
func (tr *trial) workOnce() {
	s := tr.anyStore()
	if !s.up {
		return
	}
	held := s.held
	s.held = map[string]bool{"log": true, "apply": true, "handoff": true, "snapshot": true}
	kind := pick(tr, "log", "apply", "handoff", "snapshot")
	delete(s.held, kind)
	if s.work() {
		tr.printf("store %d did one piece of %s work", s.id, kind)
	}
	s.held = held
}

func (s *testStore) tick() {
	if s.up {
		s.advance()
		for _, c := range s.cores {
			c.Tick()
		}
	}
}

func (tr *trial) tickAll() {
	for _, id := range tr.ids() {
		tr.stores[id].tick()
	}
	tr.collect()
	tr.tellGone()
	if tr.merges {
		tr.tellMerged()
	}
}

func (tr *trial) tickOne() { tr.anyStore().tick() }

// tickSome ticks all stores. It ticks more often if the range in focus needs an election.
func (tr *trial) tickSome() {
	n := tr.between(0, 2)
	if tr.leader(tr.focus) == nil {
		n = tr.between(0, 8)
	}
	tr.printf("%d ticks", n+1)
	for range n {
		tr.tickAll()
		tr.rounds(roundsMax)
	}
	tr.tickAll()
}
