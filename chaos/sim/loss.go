package sim

import (
	"fmt"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// lostMax is the number of stores that a run may lose for good.
const lostMax = 2

// whyCannotLose returns why store s must not lose its data now, or "" if it may. The rule is that every range must keep
// a majority of its voters on stores with intact disks. That must hold for every descriptor that any replica has, and
// in a joint configuration for both the old and the new voters. Then at least one copy of each committed entry remains,
// and the range stays available.
func (c *cluster) whyCannotLose(s *store) (why string) {
	for _, o := range c.remaining() {
		switch {
		case o.corrupted: // o will be lost too, and the driver may still move any replica to it
			return fmt.Sprintf("store %d has damage that is not detected yet", o.id)
		case !o.up || o.paused || !o.front.joined: // o's descriptors cannot be inspected
			return fmt.Sprintf("store %d is not running", o.id)
		}
	}
	if len(c.stores)-len(c.remaining()) >= lostMax {
		return "the limit of lost stores is reached"
	}
	for _, o := range c.remaining() {
		for _, id := range o.ranges() {
			if d := o.status[id].Descriptor; d != nil && !c.survives(d, s) {
				return fmt.Sprintf("range %d would lose too many replicas", id)
			}
		}
	}
	return ""
}

// survives tells whether the old and the new voters of d each keep a majority without s and the stores lost before. It
// also requires that d loses at most one replica, learners included, because the driver may promote a learner before it
// notices that the learner is lost.
func (c *cluster) survives(d *internalpb.Descriptor, s *store) bool {
	var all, left [2]int
	lost := 0
	for _, p := range d.Replicas {
		o := c.stores[p.StoreId-1]
		intact := o != s && !o.lost
		if !intact {
			lost++
		}
		for half, jointRole := range []internalpb.ReplicaRole{
			internalpb.ReplicaRole_VOTER_INCOMING, internalpb.ReplicaRole_VOTER_OUTGOING} {
			if p.Role != internalpb.ReplicaRole_VOTER && p.Role != jointRole {
				continue
			}
			all[half]++
			if intact {
				left[half]++
			}
		}
	}
	return lost <= 1 && left[0] > all[0]/2 && left[1] > all[1]/2
}

// lose removes a store for good: its id never comes back. A new store replaces it.
func (c *cluster) lose(s *store, why string) {
	c.k.logf("store %d is lost: %s", s.id, why)
	if s.up {
		s.crash(0, false)
	}
	s.lost = true
	s.status = nil
	c.count("stores lost for good")
	c.toReplace++
	c.maybeAddStore()
}

// maybeAddStore starts a new store if a replacement is due and no other store is joining.
func (c *cluster) maybeAddStore() {
	last := c.stores[len(c.stores)-1]
	if c.toReplace == 0 || !last.lost && (last.front == nil || !last.front.joined) {
		return
	}
	c.toReplace--
	n := newStore(c, len(c.stores)+1)
	c.stores = append(c.stores, n)
	n.boot()
}
