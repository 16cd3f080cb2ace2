package replica

import (
	"fmt"
	"strings"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// load [puts=30] [ticks=1] [slow=S]: puts in each of the ticks, one after the other. Store S gets each put only after
// the other follower has acknowledged it. The command prints only outcomes other than "applied".
func (c story) load() {
	for tick := range c.num("ticks", 1) {
		if tick > 0 {
			for _, id := range c.w.ids() {
				c.w.stores[id].tick()
			}
			c.w.stabilize()
		}
		for range c.num("puts", 30) {
			slow := [2]proto.StoreID{c.store().id, proto.StoreID(c.num("slow", 0))}
			c.w.caught[slow] = nil
			c.putOne("k")
			c.w.wire = append(c.w.wire, c.w.caught[slow]...)
			delete(c.w.caught, slow)
			c.w.stabilize()
		}
	}
	printed := c.w.out.String()
	c.w.out.Reset()
	c.w.printf("%d applied", strings.Count(printed, ": applied\n"))
	for line := range strings.Lines(printed) {
		if !strings.HasSuffix(line, ": applied\n") {
			c.w.out.WriteString(line)
		}
	}
}

// check-gathered: a fifth of a tick has passed.
func (c story) checkGathered() {
	c.store().core(c.rangeID()).CheckGathered()
	c.w.stabilize()
}

// rest to=S: the leader sends store S a Rest message, whatever that store's log has.
func (c story) rest() {
	r := c.store().core(c.rangeID()).replicas[c.rangeID()]
	to := replicaOnStore(r.state.Desc, c.num("to", 0))
	r.sendTo(to.ReplicaId, to.StoreId).Rest = &internalpb.Rest{Term: r.stored.AppliedTerm, Index: r.log.last}
	c.w.stabilize()
}

// messages prints the messages that the range's replicas have received since its last use for that range.
func (c story) messages() {
	for _, m := range c.w.delivered {
		kind := "other"
		if rm, err := decodeMessage(m.Message); err == nil && len(m.Message) > 0 {
			kind = fmt.Sprintf("%v with %d entries", rm.GetType(), len(rm.Entries))
		} else if m.Rest != nil {
			kind = "Rest"
		} else if m.Inquiry != nil {
			kind = "Inquiry"
		}
		c.w.printf("%d to %d: %s", m.FromStore, m.ToStore, strings.TrimSuffix(kind, " with 0 entries"))
	}
	c.w.watched, c.w.delivered = c.rangeID(), nil
}

// ends prints the last index of the log on each store's disk.
func (c story) ends() {
	var ends []string
	for _, id := range c.w.ids() {
		if s := c.w.stores[id]; s.up {
			index, _, err := LogEnd(s.engine, c.rangeID())
			s.must(err)
			ends = append(ends, fmt.Sprintf("store %d: %d", id, index))
		}
	}
	c.w.printf("%s", strings.Join(ends, ", "))
}
