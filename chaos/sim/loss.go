package sim

import (
	"fmt"
	"slices"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// lostMax is the number of stores that a run may lose permanently.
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

// listsLostStore reports whether any replica's descriptor has a store that is lost.
func (c *cluster) listsLostStore() bool {
	for _, o := range c.remaining() {
		for _, id := range o.ranges() {
			if slices.ContainsFunc(o.status[id].Descriptor.GetReplicas(), func(r *internalpb.Replica) bool {
				return c.stores[r.StoreId-1].lost
			}) {
				return true
			}
		}
	}
	return false
}

// survives tells whether the range d can bear the loss of s, in addition to the stores lost earlier. The old and the
// new voters must each keep a majority. Also, d may lose at most one replica, learners included, because the driver may
// promote a learner before it notices that the learner is lost.
func (c *cluster) survives(d *internalpb.Descriptor, s *store) bool {
	intact := slices.DeleteFunc(slices.Clone(d.Replicas), func(r *internalpb.Replica) bool {
		return c.stores[r.StoreId-1] == s || c.stores[r.StoreId-1].lost
	})
	return len(d.Replicas)-len(intact) <= 1 &&
		countVoters(intact, incoming) > countVoters(d.Replicas, incoming)/2 &&
		countVoters(intact, outgoing) > countVoters(d.Replicas, outgoing)/2
}

// lose removes a store permanently; its id is never used again. A new store replaces it.
func (c *cluster) lose(s *store, why string) {
	c.k.logf("store %d is lost: %s", s.id, why)
	if s.up {
		s.crash(0, false)
	}
	s.lost = true
	s.status = nil
	c.count("stores lost for good")
	c.maybeAddStore()
}

// maybeAddStore starts a new store if a lost store is not replaced yet or a new zone lacks one, and no other store is
// joining.
func (c *cluster) maybeAddStore() {
	last := c.stores[len(c.stores)-1]
	if len(c.remaining()) >= c.o.Stores+c.zones.added || !last.lost && (last.front == nil || !last.front.joined) {
		return
	}
	n := newStore(c, len(c.stores)+1)
	c.stores = append(c.stores, n)
	c.zones.adopt(n.id)
	n.boot()
}
