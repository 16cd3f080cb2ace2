package replica

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/support"
)

// Core holds the replicas of one worker of one store. It is not safe for concurrent use.
//
// A range's replica on this core is in one of these states:
//
//   - live: in replicas. It may be uninitialised (see replica.state) or about to be removed (see replica.tombstone).
//   - leaving: the deletion of the replica is in an ApplyStep that is not yet in the engine, or the replica is
//     retired, and its left-hand neighbour will delete it (I22).
//   - frozen: the range is the right-hand side of a split that this store is about to apply. The range may also have a
//     live, uninitialised replica. That replica is dropped when HandoffPrepare is answered, unless it is a later
//     incarnation than the one that the split would create.
//   - absent: in none of the maps. A message creates an uninitialised replica, unless a tombstone forbids it.
type Core struct {
	cfg Config // immutable after NewCore

	// replicas holds the live replicas. Only Core.add and Core.drop change it, and they keep Core.order up to date.
	replicas map[proto.RangeID]*replica
	// order lists the keys of replicas in ascending order, so that replicas are visited in the same order in every run.
	order []proto.RangeID
	// dirty lists the replicas that the next Ready processes. A replica is in it if and only if replica.dirty is true.
	dirty []*replica
	// awake lists the replicas that get ticks. Core.markDirty adds them, and Tick removes them.
	awake []*replica
	// changed holds the ranges whose replicas have gone to sleep or been removed since the last call of Changed.
	changed map[proto.RangeID]bool

	// leaving holds the ranges that are losing their replica on this store: from maybeDestroy, which drops the replica,
	// to the end of the step that deletes its data. Messages for these ranges are dropped, and range snapshots
	// refused.
	leaving map[proto.RangeID]bool
	// frozen holds the right-hand sides of splits that are being applied: from HandoffPrepare to HandoffInit. A
	// message or a range snapshot must not create a replica of the range meanwhile.
	frozen map[proto.RangeID]bool
	// early holds the messages that arrived for frozen ranges, at most earlyMax each. initRight delivers them.
	early map[proto.RangeID][]*internalpb.RaftMessage
	// pendingPrepares holds the unanswered HandoffPrepares. Ready answers each of them once its range has no log write
	// in flight and is not leaving. Each of these ranges is also in frozen.
	pendingPrepares []Handoff

	// ticks counts the ticks since NewCore.
	ticks int
	// campaigns counts the elections started during the current tick.
	campaigns int
	// appendsSent counts the messages with entries that leaders have sent during the current tick, and appendsBefore those
	// of the tick before. appendsElsewhere is the sum of appendsBefore over the store's other cores, as of the last Tick.
	// appendsEarlier is the whole store's count for the tick before that.
	appendsSent, appendsBefore, appendsElsewhere, appendsEarlier int
	// gatherers lists the leaders that CheckGathered has to look at, and races the choices of their spare followers.
	gatherers []*replica
	races     map[storePair]*race
	// support is the newest state of the support between this store and the others. SetSupport sets it.
	support *support.View
	// eff collects the effects that the next Ready returns.
	eff Effects
	// spares has the batches that Write.Run has handed back.
	spares spareBatches
	// token is the last token given to a step. A token identifies the step in the driver's call of Done. It only grows.
	token uint64
	// readID is the last value returned by readContext. It only grows.
	readID uint64

	// logAcks maps the token of each LogStep in flight to the replicas' parts of that step. Done deletes the token.
	logAcks map[uint64][]logAck
	// confirmations maps the token of a LogStep in flight to the answers that wait for its sync (Core.confirm).
	confirmations map[uint64][]*internalpb.RaftMessage
	// nextApplyAcks lists the replicas' parts of the ApplyStep that is being filled. Ready moves them to applyAcks.
	nextApplyAcks []applyAck
	// applyAcks maps the token of each ApplyStep in flight to the replicas' parts of that step. Done deletes the token.
	applyAcks map[uint64][]applyAck

	// queueBytes is the sum of replica.queueBytes, and this core's part of Config.QueueBytes. replica.admit keeps the
	// latter within Config.StoreQueueBytesMax, except for changes of descriptors, which are always admitted.
	queueBytes int
	// cache limits the log entries of all replicas that stay in memory.
	cache logCache
	// unsyncedBytes is Effects.UnsyncedBytes. replica.append adds the size of new entries, and finishLogWrite subtracts it
	// once they are written. Core.drop subtracts the size of the entries in replica.heldWrites, which it discards.
	unsyncedBytes int
	// lowDisks holds the stores that have less free disk space than they must keep in reserve, possibly including this
	// store. noteDisk changes it. See space.go.
	lowDisks map[proto.StoreID]bool

	// fatal is nil while the core works. Core.fail sets it to the first error. After that every call does nothing,
	// except that the next Ready returns the error once and leaves errStopped here.
	fatal error
}

// logAck is one replica's part of a LogStep.
type logAck struct {
	r         *replica
	responses []*raftpb.Message // delivered to the replica's own raft node after the step
	install   bool              // the step installs a range snapshot
	absorbed  proto.RangeID     // the range whose replica the range snapshot removes; 0: none
}

// applyAck is one replica's part of an ApplyStep. Core.finishApply acts on it when the step is in the engine.
type applyAck struct {
	r          *replica
	responses  []*raftpb.Message      // delivered to the replica's own raft node after the step
	outcomes   []Outcome              // the outcomes of the proposals in this part
	state      *internalpb.RangeState // the range's state in this batch; nil when removed is true
	checkpoint uint64                 // not 0: the last entry of this part is the checkpoint with this id
	removed    bool                   // the batch removes the replica
	split      *splitAck              // set when the last entry of this part is a split
	ingest     *Ingest                // set when the batch announces the table of the next entry
	yielded    bool                   // the batch deletes the data from state.HeldEnd on
	absorbed   proto.RangeID          // the range whose retired replica the batch removes; 0: none
}

// splitAck is the part of a split that waits until its batch is in the engine.
type splitAck struct {
	right        proto.RangeID
	key          []byte  // the first key of the right-hand side
	handoff      Handoff // the HandoffInit for the core of the right-hand side
	rightCreated bool    // false: the split skipped the right-hand side (I6)
}

// NewCore returns a core without replicas. Load adds the replicas that the engine holds.
func NewCore(cfg Config) *Core {
	cfg.Appends = cmp.Or[Counter](cfg.Appends, new(ownCounter))
	cfg.QueueBytes = cmp.Or[Counter](cfg.QueueBytes, new(ownCounter))
	return &Core{
		cfg:       cfg,
		replicas:  map[proto.RangeID]*replica{},
		leaving:   map[proto.RangeID]bool{},
		frozen:    map[proto.RangeID]bool{},
		early:     map[proto.RangeID][]*internalpb.RaftMessage{},
		logAcks:   map[uint64][]logAck{},
		applyAcks: map[uint64][]applyAck{},
		cache:     logCache{max: cfg.CacheBytesMax},
		lowDisks:  map[proto.StoreID]bool{},
		changed:   map[proto.RangeID]bool{},
		races:     map[storePair]*race{},
		support:   &support.View{Starting: true},

		confirmations: map[uint64][]*internalpb.RaftMessage{},
	}
}

// Message handles a message from another store.
func (c *Core) Message(m *internalpb.RaftMessage) {
	c.guard(func() { c.message(m) })
}

// earlyMax limits the messages that are buffered for a frozen range. The buffer exists because a store that applied the
// split earlier usually sends a vote request. Dropping that request could leave the new range without a leader for an
// election timeout.
const earlyMax = 16

// message passes m to the addressed replica, and creates that replica if necessary. If m is addressed to a later
// incarnation, the current replica is scheduled for removal. If m is addressed to an earlier incarnation, it is
// dropped, unless it is an inquiry (answerInquiry).
func (c *Core) message(m *internalpb.RaftMessage) {
	id := proto.RangeID(m.RangeId)
	if proto.StoreID(m.ToStore) != c.cfg.Store || c.leaving[id] {
		return
	}
	if m.Merge != nil {
		c.handleSignal(m)
		return
	}
	if len(m.Message) > 0 || m.Inquiry != nil {
		c.noteDisk(proto.StoreID(m.FromStore), m.LowDisk)
	}
	if c.frozen[id] {
		c.keepEarly(m)
		return
	}
	r := c.replicas[id]
	if m.Gone != nil {
		if r != nil && m.Gone.NextReplicaId == Merged {
			r.removeMerged()
		} else if r != nil && uint64(r.replicaID) < m.Gone.NextReplicaId {
			fault.Reached("told-gone")
			r.scheduleRemoval(m.Gone.NextReplicaId)
		}
		return
	}
	switch {
	case m.Inquiry != nil && (r == nil || m.ToReplica < uint64(r.replicaID)):
		c.answerInquiry(nil, m)
		return
	case r == nil:
		if len(m.Message) > 0 {
			r = c.create(m)
		}
		if r == nil {
			c.answerIfMerged(m)
			return
		}
	case m.ToReplica > uint64(r.replicaID):
		fault.Reached("tombstone-raised")
		r.scheduleRemoval(m.ToReplica)
		return
	case m.ToReplica < uint64(r.replicaID):
		return
	}
	switch {
	case r.tombstone != 0 || r.answerIfGone(m): // the receiver or the sender was removed: drop m
	case m.Inquiry != nil:
		c.answerInquiry(r, m)
	case m.Release != nil:
		r.handleRelease(m.Release)
	case m.Rest != nil:
		r.handleRest(m.Rest)
	case m.AskEstablished != 0:
		if c.isEstablished(proto.RangeID(m.AskEstablished)) {
			r.sendTo(m.FromReplica, m.FromStore).Established = m.AskEstablished
		}
	case m.NeedsLog:
		r.stopWithholding(m.FromStore)
	case m.Established != 0:
		r.established = m.Established
	case len(m.Message) > 0:
		// A malformed message is dropped; raft tolerates lost messages.
		if rm, err := decodeMessage(m.Message); err == nil {
			r.step(m, rm)
		}
	case len(m.SnapshotEnd) > 0:
		r.shortenSnapshots(m.FromStore, snapshotEnd{m.SnapshotEnd, m.SnapshotEndVersion})
	case m.LastApplied != nil:
		r.learnMembership(m)
	case m.EpochConf < r.state.Desc.GetEpoch().GetConf(): // a question of askWhetherGone (I18)
		r.sendTo(m.FromReplica, m.FromStore).LastApplied = r.lastApplied()
	}
}

// keepEarly keeps a message for a frozen range until initRight delivers it. Beyond earlyMax messages, it drops the
// message.
func (c *Core) keepEarly(m *internalpb.RaftMessage) {
	id := proto.RangeID(m.RangeId)
	held := c.early[id]
	if len(held) >= earlyMax || fault.Buggify("drop-early") {
		return
	}
	c.early[id] = append(held, m)
	fault.Reached("early-message")
}

// create adds an uninitialised replica, which can vote and receive a range snapshot. It returns nil if a tombstone
// forbids the replica id.
func (c *Core) create(m *internalpb.RaftMessage) *replica {
	id := proto.RangeID(m.RangeId)
	t := c.readTombstone(id)
	if m.ToReplica < t.NextReplicaId || m.ToReplica == 0 {
		fault.Reached("tombstone-hit")
		return nil
	}
	r, err := c.load(id, proto.ReplicaID(m.ToReplica))
	if err != nil {
		c.fail(fmt.Errorf("create a replica of range %d: %w", id, err))
		return nil
	}
	r.hear(m)
	return r
}

func (c *Core) add(r *replica) {
	c.replicas[r.id] = r
	i, _ := slices.BinarySearch(c.order, r.id)
	c.order = slices.Insert(c.order, i, r.id)
	c.markDirty(r)
}

// drop removes a replica from the core. The replica must have no log write in flight.
func (c *Core) drop(r *replica) {
	delete(c.replicas, r.id)
	if i, ok := slices.BinarySearch(c.order, r.id); ok {
		c.order = slices.Delete(c.order, i, i+1)
	}
	r.dropped = true
	c.cache.forget(r.log)
	for _, m := range r.heldWrites {
		c.unsyncedBytes -= entriesBytes(m.GetEntries())
	}
	r.heldWrites = nil
}

// markDirty wakes the replica and schedules it for processing by the next Ready.
func (c *Core) markDirty(r *replica) {
	if !r.awake {
		r.awake = true
		c.awake = append(c.awake, r)
	}
	if !r.dirty {
		r.dirty = true
		c.dirty = append(c.dirty, r)
	}
}

// Done reports that a step of Effects.Log or Effects.Apply is in the engine, and durable if it had Sync set.
func (c *Core) Done(token uint64) {
	c.guard(func() {
		logged, applied := c.logAcks[token], c.applyAcks[token]
		delete(c.logAcks, token)
		delete(c.applyAcks, token)
		for _, a := range logged {
			c.finishLogWrite(a)
		}
		for _, a := range applied {
			c.finishApply(a)
		}
		for _, m := range c.confirmations[token] {
			c.signal(m)
		}
		delete(c.confirmations, token)
	})
}

// finishLogWrite handles one replica's part of a LogStep that is done.
func (c *Core) finishLogWrite(a logAck) {
	r := a.r
	c.unsyncedBytes -= r.logWrites[0].bytes // log writes end in the order in which they began
	r.logWrites = slices.Delete(r.logWrites, 0, 1)
	if r.dropped {
		return
	}
	if a.absorbed != 0 {
		r.finishAbsorption(a.absorbed, r.state)
	}
	if a.install {
		r.finishInstall(a.responses)
	} else {
		r.deliver(a.responses)
	}
	c.markDirty(r)
}

// finishApply handles one replica's part of an ApplyStep that is in the engine: it adds the outcomes to the effects,
// advances replica.stored, and resumes the work that waited for the step.
func (c *Core) finishApply(a applyAck) {
	r := a.r
	r.applyInFlight--
	c.eff.Outcomes = append(c.eff.Outcomes, a.outcomes...)
	if a.absorbed != 0 {
		r.finishAbsorption(a.absorbed, a.state)
	}
	if a.removed {
		c.cfg.Spans.Remove(r.id)
		c.finishLeaving(r.id)
		return
	}
	if a.split != nil {
		right := a.split.right
		if !a.split.rightCreated {
			right = 0
		}
		c.cfg.Spans.Split(r.id, right, a.split.key)
		c.eff.Handoffs = append(c.eff.Handoffs, a.split.handoff)
	}
	if a.yielded {
		c.cfg.Spans.Split(r.id, 0, a.state.HeldEnd)
	}
	if r.dropped {
		return
	}
	r.stored, r.statusDirty = a.state, true
	c.cache.noteApplied(r.log, a.state.AppliedIndex)
	r.deliver(a.responses)
	r.answerReads()
	if a.ingest != nil {
		c.eff.Ingests = append(c.eff.Ingests, *a.ingest)
	}
	if a.checkpoint != 0 {
		r.leaveCheckpoint(a.checkpoint)
	}
	if len(r.heldWrites) > 0 { // a range snapshot waits for the applies (I4)
		r.runHeld()
	}
	if r.removalApplied && r.tombstone == 0 && r.applyInFlight == 0 {
		r.scheduleRemoval(r.state.Desc.NextReplicaId)
	}
	c.markDirty(r)
}

// Handoff handles a message from a core of the same store.
func (c *Core) Handoff(h Handoff) {
	c.guard(func() {
		switch h.Kind {
		case HandoffPrepare:
			c.prepareRight(h)
		case HandoffPrepared:
			if r := c.replicas[h.To]; r != nil {
				r.rightPrepared(h)
			}
		case HandoffInit:
			c.initRight(h)
		case HandoffOverlap:
			if r := c.replicas[h.To]; r != nil {
				r.makeWay(h)
			}
		case HandoffRetire:
			c.retire(h)
		case HandoffRetired:
			c.replicas[h.To].rightRetired(h) // a replica that waits for this handoff is not dropped
		case HandoffAbsorbed:
			c.finishLeaving(h.To)
		case HandoffSignal:
			c.message(h.Signal)
		case HandoffWake:
			if r := c.replicas[h.To]; r != nil {
				r.wake()
			}
		}
	})
}

// Ready processes the replicas that have new input and returns the effects since the last call. The driver owns the
// result.
func (c *Core) Ready() *Effects {
	c.guard(func() {
		for i := 0; i < len(c.dirty); i++ { // the list may grow meanwhile
			r := c.dirty[i]
			r.dirty = false
			if !r.dropped {
				r.ready()
			}
		}
		c.dirty = slices.Delete(c.dirty, 0, len(c.dirty))
		c.pendingPrepares = slices.DeleteFunc(c.pendingPrepares, c.tryAnswerPrepare)
		// An empty step gets no token.
		if c.eff.Apply.Batch.SizeBytes() > 0 || len(c.nextApplyAcks) > 0 {
			c.token++
			c.eff.Apply.Token = c.token
			c.applyAcks[c.token], c.nextApplyAcks = c.nextApplyAcks, nil
		}
	})
	if c.fatal != nil {
		eff := &Effects{}
		if c.fatal != errStopped { // report the error only once
			eff.Fatal, c.fatal = c.fatal, errStopped
		}
		c.eff = Effects{}
		return eff
	}
	eff := c.eff
	eff.UnsyncedBytes = c.unsyncedBytes
	if c.eff = (Effects{}); eff.Apply.Token == 0 {
		c.eff.Apply.Batch, eff.Apply.Batch = eff.Apply.Batch, c.eff.Apply.Batch
	} else {
		c.eff.Apply.Batch = c.spares.take()
	}
	return &eff
}

// errStopped is in Core.fatal after Ready has returned the fatal error.
var errStopped = fmt.Errorf("the core has stopped")

// fail stops the core permanently. Only the first error is kept.
func (c *Core) fail(err error) {
	if c.fatal == nil {
		c.fatal = err
	}
}

// guard runs f unless the core has stopped. If a read of the log fails inside raft, raftLog panics with a
// storageFailure. guard recovers that panic and stops the core.
func (c *Core) guard(f func()) {
	if c.fatal != nil {
		return
	}
	defer func() {
		if p := recover(); p != nil {
			failure, ok := p.(storageFailure)
			if !ok {
				panic(p)
			}
			c.fail(failure.err)
		}
	}()
	f()
}

// readContext returns a ReadIndex request context that is unique within this core.
func (c *Core) readContext() []byte {
	c.readID++
	return binary.BigEndian.AppendUint64(nil, c.readID)
}
