package sim

import (
	"slices"
	"time"

	"github.com/vipkv/vipkv/raftstore/replica"
)

func processFaults() []faultClass {
	return []faultClass{
		{"crash", 4, (*injection).crashOne},
		{"crash-all", 1, (*injection).crashAll},
		{"retire", 2, (*injection).retire},
		{"pause", 2, (*injection).pause},
		{"wipe", 1, (*injection).wipe},
		{"clock-jump", 2, (*injection).clockJump},
		{"clock-rate", 1, (*injection).clockRate},
		{"clock-wrong", 3, (*injection).clockWrong},
	}
}

// crash cuts the power of a store. Its disk keeps a random part of the unsynced writes, sometimes with the last write
// torn. Usually the store restarts within 3 s. One time in six it stays down for longer than deadAfter, so that the
// placement driver begins to replace its replicas.
func (n *injection) crash(s *store) {
	if !s.up {
		return
	}
	keep := n.r.IntN(s.disk.UnsyncedBytes() + 1)
	if sector := oneOf(n.r, 1, 512, 4096); n.r.IntN(4) > 0 {
		keep -= keep % sector
	}
	s.crash(keep, n.r.IntN(3) == 0)
	d := between(n.r, 50*ms, 3*sec)
	if n.r.IntN(6) == 0 {
		d = between(n.r, deadAfter, 2*deadAfter)
	}
	n.undoAfter(d, s.boot)
}

// crashAfter crashes s in d ns, unless s has restarted by then. kind labels the event.
func (n *injection) crashAfter(d int64, kind string, s *store) {
	boot := s.boots
	n.after(d, kind, func() {
		if s.boots == boot {
			n.crash(s)
		}
	})
}

func (n *injection) crashOne() { n.crash(n.pickStore()) }

func (n *injection) crashAll() {
	for _, s := range n.c.stores {
		n.crash(s)
	}
}

// retire transfers the leaderships of a store away, and crashes the store up to 300 ms later, whether or not the
// transfers succeeded.
func (n *injection) retire() {
	s := n.pickStore()
	if !n.require(s.up && !s.paused, "the store is not running") {
		return
	}
	for _, id := range s.ranges() {
		if s.status[id].Leads {
			s.withCore(id, func(c *replica.Core) { _, _ = c.HandOver(id, nil) })
		}
	}
	n.crashAfter(between(n.r, 0, 300*ms), "retire", s)
}

// pause suspends the process of a store for a while, as SIGSTOP does.
func (n *injection) pause() {
	s := n.pickStore()
	if !n.require(s.up && !s.paused, "the store is not running") {
		return
	}
	boot := s.boots
	s.paused = true
	n.undoAfter(between(n.r, 200*ms, 4*sec), func() {
		if s.up && s.boots == boot {
			s.resume()
		}
	})
}

// wipe destroys a store's disk. A new store with a new id replaces it.
func (n *injection) wipe() {
	s := n.pickStore()
	if n.skipReason = n.c.whyCannotLose(s); n.skipReason == "" {
		n.c.lose(s, "its disk is gone")
	}
}

// clockJump moves a store's wall clock forwards or back, by up to ten minutes.
func (n *injection) clockJump() {
	s := n.pickStore()
	limit := oneOf[int64](n.r, 100*ms, sec, 30*sec, 600*sec)
	d := between(n.r, -limit, limit)
	s.clock.jump(d)
	n.c.k.logf("store %d: the clock jumps by %.3f s", s.id, float64(d)/1e9)
}

// clockWrong makes one of the clocks marked faulty jump by hours or years, or stop for a while.
func (n *injection) clockWrong() {
	wrong := slices.DeleteFunc(n.c.remaining(), func(s *store) bool { return !s.clock.faulty })
	if !n.require(len(wrong) > 0, "no remaining store has a clock marked faulty") {
		return
	}
	s := oneOf(n.r, wrong...)
	if n.r.IntN(3) == 0 {
		s.clock.stoppedAtMs = s.wallMs()
		n.c.k.logf("store %d: the clock stops", s.id)
		n.undoAfter(between(n.r, sec, 20*sec), func() { s.clock.stoppedAtMs = 0 })
		return
	}
	limit := oneOf[int64](n.r, 3600*sec, 100*3600*sec, 20*365*24*3600*sec)
	d := between(n.r, -limit, limit)
	s.clock.offset = d
	n.c.k.logf("store %d: the clock is off by %v", s.id, time.Duration(d))
}

// clockRate makes a store's clock run fast or slow for a while.
func (n *injection) clockRate() {
	n.scaleClockRate(n.pickStore(), 0.7+0.6*n.r.Float64(), between(n.r, sec, 8*sec))
}

// scaleClockRate multiplies the rate of a store's clock by factor, for d ns.
func (n *injection) scaleClockRate(s *store, factor float64, d int64) {
	s.clock.setRate(s.clock.rate * factor)
	n.undoAfter(d, func() { s.clock.setRate(s.clock.rate / factor) })
}
