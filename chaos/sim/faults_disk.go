package sim

import (
	"errors"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore"
)

func diskFaults() []faultClass {
	return []faultClass{
		{"log-stall", 2, (*injection).logStall},
		{"apply-stall", 3, (*injection).applyStall},
		{"disk-full", 1, (*injection).diskFull},
		{"low-disk", 2, (*injection).lowDisk},
		{"disk-error", 1, (*injection).diskError},
		{"rot", 1, (*injection).rot},
	}
}

func (n *injection) logStall() {
	s := n.pickStore()
	s.logStallEnd = n.c.k.now + between(n.r, 50*ms, 3*sec)
}

// applyStall stalls the applies of a store, so that its log has many committed entries that are not applied. Half
// of the time a crash follows.
func (n *injection) applyStall() {
	s := n.pickStore()
	d := between(n.r, 50*ms, 3*sec)
	n.stallAppliers(s, d)
	if n.r.IntN(2) == 0 {
		n.after(between(n.r, d/2, d+10*ms), "crash", func() { n.crash(s) })
	}
}

// stallAppliers stalls all appliers of a store for d ns, or half of the time only some, which the others then overtake.
func (n *injection) stallAppliers(s *store, d int64) {
	all := n.r.IntN(2) == 0 || len(s.cores) == 1
	for i := range s.applyStallEnds {
		if all || n.r.IntN(2) == 0 {
			s.applyStallEnds[i] = n.c.k.now + d
		}
	}
}

// stallApplierOf stalls the applier of a range for d ns, along with all or some of the others.
func (n *injection) stallApplierOf(s *store, id proto.RangeID, d int64) {
	n.stallAppliers(s, d)
	if len(s.cores) > 0 { // the store has booted
		*s.coreOf(id).applies.stallEnd = n.c.k.now + d
	}
}

// diskFull leaves a store little or no free space for a while. The process exits at the first write that does not fit,
// and keeps trying to restart until its disk has room again.
func (n *injection) diskFull() {
	s := n.pickStore()
	if !n.require(s.front != nil && s.front.joined, "the store has not joined yet") {
		return
	}
	room := 0
	if n.r.IntN(2) == 0 {
		room = n.r.IntN(20_000)
	}
	s.disk.SetRoom(room)
	n.undoAfter(between(n.r, 500*ms, 6*sec), func() { s.disk.SetRoom(-1) })
}

// lowDisk leaves one store, or all, with less free space than the disk reserve for a while.
func (n *injection) lowDisk() {
	low := []*store{n.pickStore()}
	if n.r.IntN(3) == 0 {
		low = slices.Clone(n.c.stores)
	}
	for _, s := range low {
		s.setLowDisk(true)
	}
	n.undoAfter(between(n.r, 500*ms, 15*sec), func() {
		for _, s := range low {
			s.setLowDisk(false)
		}
	})
}

// errDisk is the error of a failing disk.
var errDisk = errors.New("input/output error")

// diskError makes one of the next writes or syncs of a store fail. The process exits and restarts.
func (n *injection) diskError() {
	s := n.pickStore()
	if !n.require(s.front != nil && s.front.joined, "the store has not joined yet") {
		return
	}
	s.disk.FailAfter(1+n.r.IntN(30), errDisk)
}

// rot flips a bit in the durable data of a store. The store must detect the damage at its next start, and is then lost
// permanently. If no fault restarts the store, nemesis.stop does.
func (n *injection) rot() {
	s := n.pickStore()
	n.skipReason = n.c.whyCannotLose(s)
	// The store is lost only later, and the driver may move any replica to it until then.
	if n.skipReason != "" || !n.require(!n.c.listsLostStore(), "a range still has a replica on a lost store") ||
		!n.require(s.disk.Rot(n.r.IntN), "the disk has no durable data") {
		return
	}
	s.corrupted = true
	n.c.k.logf("store %d: a bit flips", s.id)
	if n.r.IntN(2) == 0 {
		n.after(between(n.r, 0, 5*sec), "crash", func() { n.crash(s) })
	}
}

// setLowDisk tells the store's process whether free space is below the reserve. Later processes of the store learn
// it at boot.
func (s *store) setLowDisk(low bool) {
	s.lowDisk = low
	if !s.up {
		return
	}
	for _, c := range s.cores {
		c.SetLowDisk(low)
	}
	s.front.calls.SetSpace(raftstore.Space{Low: low})
}
