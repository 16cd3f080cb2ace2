package sim

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// workersMax is the greatest number of replica cores of a store.
const workersMax = 8

// store is one process and its disk. Only the data on the disk survives a restart of the process.
type store struct {
	c    *cluster
	id   proto.StoreID
	disk *engine.MemDisk
	r    *rand.Rand // draws the delays of the store's disk and processor

	staged map[string]stagedTable // by name

	up          bool     // the process is running, or paused
	boots       int      // number of boots; events scheduled in an earlier boot are dropped
	paused      bool     // the process is suspended
	lost        bool     // its disk is gone permanently
	corrupted   bool     // a bit on its disk was flipped
	lowDisk     bool     // the free disk space is below the reserve
	failing     bool     // its engine has failed, and its process is about to exit
	deferred    []func() // events that came while the process was paused
	clock       clock
	silentTicks int // ticks since the last raft message arrived
	// onlyVoterAt has the last value of silentTicks at which the store led a range as its only voter.
	onlyVoterAt map[proto.RangeID]int

	// Log writes do not complete before logStallEnd, and the applies of core i do not complete before applyStallEnds[i].
	logStallEnd      int64
	applyStallEnds   [workersMax]int64
	proposalStallEnd int64 // most proposals are delayed until after this time

	engine    engine.Engine
	fs        engine.FS
	cores     []*core // their number is drawn at each boot
	logs      *writeQueue
	front     *front
	inbound   map[uint64]*inbound               // range snapshots, by the number of their offer
	lastOffer uint64                            // number of the newest offer
	status    map[proto.RangeID]*replica.Status // newest published status of each replica

	onSignal func(*internalpb.MergeSignal) // if set, sees the signals that the store sends; see merger.ambush
}

// core is a replica.Core. readyPending is true while a call of its Ready is scheduled.
type core struct {
	*replica.Core
	applies      *writeQueue
	readyPending bool
	post         func(func(*replica.Core)) // calls a function with the core, and collects its effects
}

func newStore(c *cluster, id int) *store {
	return &store{
		c: c, id: proto.StoreID(id), disk: engine.NewMemDisk(), staged: map[string]stagedTable{},
		r: c.k.rng("store", id), clock: newClock(c.k),
	}
}

// after schedules an event of the store's process. The event is dropped if the process has ended by then, and is
// deferred while the process is paused.
func (s *store) after(d int64, kind string, run func()) {
	boot := s.boots
	s.c.k.after(d, int(s.id), kind, func() { s.runIfAlive(boot, run) })
}

// runIfAlive calls run if the process with this boot number is still up. If the process is paused, run waits until it
// resumes.
func (s *store) runIfAlive(boot int, run func()) {
	switch {
	case !s.up || s.boots != boot:
	case s.paused:
		s.deferred = append(s.deferred, func() { s.runIfAlive(boot, run) })
	default:
		run()
	}
}

// boot starts the process from the data on the disk.
func (s *store) boot() {
	if s.lost || s.up {
		return
	}
	s.boots++
	s.up, s.paused, s.deferred = true, false, nil
	s.fs = engine.MemFS()
	opened, err := engine.OpenMem(s.disk, engine.Options{FS: s.fs})
	if err != nil {
		s.openFailed(err)
		return
	}
	s.engine, s.failing = &exitingEngine{opened, s}, false
	s.status = map[proto.RangeID]*replica.Status{}
	s.logs = &writeQueue{kind: "log", meanJobs: 4, stallEnd: &s.logStallEnd}
	s.cores = make([]*core, oneOf(s.r, s.c.o.Workers...))
	s.c.count(fmt.Sprintf("boots with %d workers", len(s.cores)))
	s.inbound, s.front = map[uint64]*inbound{}, newFront(s)
	cfg := s.c.o.Core
	cfg.Store, cfg.Reader, cfg.Spans = s.id, s.engine, newCheckedSpans(s)
	cfg.Appends, cfg.QueueBytes = new(atomic.Int64), new(atomic.Int64)
	cfg.Logger = &raft.DefaultLogger{Logger: slog.NewLogLogger(s.front.log.Handler(), slog.LevelInfo)}
	for i := range s.cores {
		c := &core{Core: replica.NewCore(cfg),
			applies: &writeQueue{kind: "apply", meanJobs: 3, stallEnd: &s.applyStallEnds[i]}}
		c.post = func(f func(*replica.Core)) {
			f(c.Core)
			s.scheduleReady(c)
		}
		s.cores[i] = c
	}
	owner := func(id proto.RangeID) *replica.Core { return s.coreOf(id).Core }
	ids, err := replica.LoadAll(s.engine, owner)
	if err != nil {
		s.c.k.failCheck(Boot, "store %d: boot: %w", s.id, err)
		return
	}
	for _, id := range ids {
		s.c.replicaChecker.maybeCompare(s, id)
	}
	s.setLowDisk(s.lowDisk)
	for _, c := range s.cores {
		s.scheduleReady(c)
	}
	s.after(between(s.r, 0, s.c.o.TickNS), "tick", s.tick)
	if s.c.o.Tables {
		s.sweep()
	}
}

// crash stops the process. Its disk keeps all synced data and the first keep bytes of the unsynced data, so the last
// write may be torn. If a write is torn and reordered is true, later writes are kept too (see MemDisk.CrashTorn).
func (s *store) crash(keep int, reordered bool) {
	s.c.k.logf("crash store %d, keep %d of %d bytes", s.id, keep, s.disk.UnsyncedBytes())
	s.disk.CrashTorn(keep, reordered)
	s.up, s.deferred = false, nil
	s.front.proc.kill()
	s.c.count("crashes")
}

// exit ends a process whose disk has failed a write, and schedules its restart.
func (s *store) exit(err error) {
	if !s.up {
		return
	}
	s.c.k.logf("store %d ends: %v", s.id, err)
	s.c.count("ends after a failed write")
	s.crash(s.r.IntN(s.disk.UnsyncedBytes()+1), false)
	s.scheduleBoot()
}

// exitingEngine is an engine that ends the process when a commit fails. Unlike store.commit, it also sees the commits
// of the layers above the replicas.
type exitingEngine struct {
	engine.Engine
	s *store
}

// Commit implements engine.Engine.
func (e *exitingEngine) Commit(b *storage.Batch, sync bool) error {
	err := e.Engine.Commit(b, sync)
	if errors.Is(err, engine.ErrFailed) && !e.s.failing {
		e.s.failing = true
		e.s.after(0, "exit", func() { e.s.exit(err) })
	}
	return err
}

// scheduleBoot boots the store after a delay, unless another boot was attempted meanwhile.
func (s *store) scheduleBoot() {
	boot := s.boots
	s.c.k.after(between(s.r, 200*ms, 2*sec), 0, "restart", func() {
		if s.boots == boot {
			s.boot()
		}
	})
}

// openFailed handles a failed boot. If the disk is full, it tries again later. If the fault "rot" has corrupted the
// disk, the store is lost. Any other error fails the run.
func (s *store) openFailed(err error) {
	s.up = false
	switch {
	case errors.Is(err, engine.ErrDiskFull):
		s.scheduleBoot()
	case errors.Is(err, engine.ErrCorrupt) && s.corrupted:
		s.c.count("flipped bits found at boot")
		s.c.lose(s, err.Error())
	default:
		s.c.k.failCheck(Boot, "store %d: open: %w", s.id, err)
	}
}

// resume ends a pause, and runs the events that were deferred.
func (s *store) resume() {
	s.paused = false
	deferred := s.deferred
	s.deferred = nil
	for _, run := range deferred {
		run()
	}
}

// tick advances the cores by one tick. A paused process gets one tick when it resumes, not all that it missed.
func (s *store) tick() {
	s.c.replicaChecker.checkStepDown(s)
	s.front.calls.AdvanceSupport()
	s.broadcast((*replica.Core).Tick)
	s.after(s.clock.trueInterval(s.c.o.TickNS), "tick", s.tick)
}

// broadcast calls f with each core, and collects the effects.
func (s *store) broadcast(f func(*replica.Core)) {
	for _, c := range s.cores {
		c.post(f)
	}
}

func (s *store) coreOf(id proto.RangeID) *core { return s.cores[uint64(id)%uint64(len(s.cores))] }

// withCore calls f with the core that owns the range, and collects its effects.
func (s *store) withCore(id proto.RangeID, f func(*replica.Core)) {
	s.coreOf(id).post(f)
}

// scheduleReady schedules a call of Ready, unless one is pending. One call collects all effects that the core has
// produced by the time it runs.
func (s *store) scheduleReady(c *core) {
	if c.readyPending {
		return
	}
	c.readyPending = true
	s.after(between(s.r, 0, 200*us), "pump", func() {
		c.readyPending = false
		s.dispatch(c, c.Ready())
		s.front.proc.poll()
	})
}

// dispatch carries out the effects of a core.
func (s *store) dispatch(c *core, e *replica.Effects) {
	if e.Fatal != nil {
		s.c.k.failCheck(Fatal, "store %d: %w", s.id, e.Fatal)
		return
	}
	s.observe(e)
	if e.CheckGathered {
		s.after(s.clock.trueInterval(s.c.o.TickNS/5), "check", func() { c.post((*replica.Core).CheckGathered) })
	}
	for _, in := range e.Ingests {
		s.after(s.latency(true, 0), "ingest", func() { s.ingest(c, in) })
	}
	write := func(log []replica.LogStep, apply replica.LogStep) bool {
		for i := range e.Statuses {
			s.c.replicaChecker.checkLeaseIndex(s, &e.Statuses[i])
		}
		for _, step := range log {
			s.logs.jobs = append(s.logs.jobs, replica.Job{LogStep: step, Post: c.post})
		}
		s.write(s.logs)
		if apply.Token != 0 {
			c.applies.jobs = append(c.applies.jobs, replica.Job{LogStep: apply, Post: c.post})
			s.write(c.applies)
		}
		return s.up // false if a write failed
	}
	s.front.calls.Dispatch(e, raftstore.Outlets{Write: write, Send: s.send, Handoff: s.handoff,
		Reserved: s.answerOffer, Snapshot: s.sendSnapshot,
		Dropped: func(id uint64) { delete(s.inbound, id) }, // tables that arrive later are ignored
	})
}

// handoff delivers h to its core after a random delay.
func (s *store) handoff(h replica.Handoff) {
	s.c.nemesis.crashPoint(s, "handoff")
	d := between(s.r, 0, 300*us)
	if s.r.IntN(20) == 0 && !s.c.o.PromptHandoffs { // the other core is busy
		d = between(s.r, 0, 2*sec)
	}
	s.after(d, "handoff", func() { s.withCore(h.To, func(c *replica.Core) { c.Handoff(h) }) })
}

// ranges lists the ids of the ranges that have a replica on the store, in ascending order.
func (s *store) ranges() []proto.RangeID { return slices.Sorted(maps.Keys(s.status)) }

// observe passes the statuses and answers in e to the checkers.
func (s *store) observe(e *replica.Effects) {
	for i := range e.Statuses {
		st := &e.Statuses[i]
		s.c.replicaChecker.checkStatus(s, st)
		if st.Removed {
			s.c.nemesis.crashPoint(s, "removed")
			delete(s.status, st.Range)
			continue
		}
		was := s.status[st.Range]
		if s.c.o.ProbeReads && st.Leads && was != nil && st.Commit > was.Commit {
			s.after(0, "probe", func() { s.c.replicaChecker.probeRead(s, st.Range) })
		}
		s.status[st.Range] = st
		if st.Descriptor != nil {
			s.c.operator.observe(st.Descriptor)
		}
	}
	for i := range e.Outcomes {
		s.front.checkAnswer(e.Outcomes[i].Proposal)
		s.c.count([...]string{
			replica.Applied:    "commands applied",
			replica.NotLeader:  "commands of an earlier term",
			replica.StaleEpoch: "commands of an earlier epoch",
			replica.QueueFull:  "commands refused: queue full",
			replica.Refused:    "commands refused permanently",
			replica.Unknown:    "commands of unknown outcome",
		}[e.Outcomes[i].Verdict])
	}
	for i := range e.Reads {
		s.front.checkAnswer(e.Reads[i].Read)
		s.c.replicaChecker.checkRead(s, &e.Reads[i])
	}
}

// send encodes a raft message and gives it to the network.
func (s *store) send(m *internalpb.RaftMessage) {
	data, to := must(gproto.Marshal(m)), s.c.store(proto.StoreID(m.ToStore))
	s.c.clusterChecker.checkEncrypted(data, "a message", s.id)
	if m.Merge != nil && s.onSignal != nil {
		s.onSignal(m.Merge)
	}
	s.c.net.send(int(s.id), int(to.id), "raft", data, to.receive)
}

// receive hands a raft message to its core. Before the store has joined, it drops all messages.
func (s *store) receive(data []byte) {
	s.runIfAlive(s.boots, func() {
		if !s.front.joined {
			return
		}
		s.silentTicks = 0
		m := &internalpb.RaftMessage{}
		mustSucceed(gproto.Unmarshal(data, m))
		if m.Support != nil {
			s.front.calls.ReceiveSupport(m)
			if m.Support.Answer != nil {
				s.c.replicaChecker.checkRenewedLeases(s)
			}
			return
		}
		s.withCore(proto.RangeID(m.RangeId), func(c *replica.Core) { c.Message(m) })
	})
}
