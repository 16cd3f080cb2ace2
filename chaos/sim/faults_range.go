package sim

import (
	"cmp"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// rangeFaults returns the classes that split and move ranges and transfer leadership. Most of them are normal
// operations, but they let other faults hit the cluster while its ranges change.
func rangeFaults() []faultClass {
	return []faultClass{
		{"lag", 4, atLeader((*injection).lag)},
		{"transfer", 4, atLeader((*injection).transfer)},
		{"ping-pong", 6, atLeader((*injection).pingPong)},
		{"split", 4, atLeader((*injection).split)},
		{"split-crash", 2, atLeader((*injection).splitCrash)},
		{"split-behind", 2, atLeader((*injection).splitBehind)},
		{"move", 4, atLeader((*injection).move)},
	}
}

// lag cuts a follower off from its leader and stalls its applies. If the follower falls so far behind that it needs a
// range snapshot, the installation of the snapshot has to wait for the stalled applies.
func (n *injection) lag(l leaderStatus) {
	s := n.c.store(n.pickFollower(l))
	d := between(n.r, 300*ms, 2*sec)
	n.c.k.after(between(n.r, 0, 200*ms), 0, "lag", func() {
		n.stallApplierOf(s, l.Range, d+between(n.r, 0, 3*sec))
	})
	n.blockFor(d, [][2]int{{int(l.store.id), int(s.id)}})
}

func (n *injection) transfer(l leaderStatus) { n.transferTo(l, 0) }

// transferTo transfers leadership to the replica on the target store, or to a random replica if that store has none.
func (n *injection) transferTo(l leaderStatus, target proto.StoreID) {
	r := cmp.Or(replicaOn(l.Descriptor, target), oneOf(n.r, l.Descriptor.Replicas...))
	id := proto.ReplicaID(r.ReplicaId)
	l.store.withCore(l.Range, func(c *replica.Core) { c.TransferLeader(l.Range, id) })
}

// pingPong transfers leadership away and soon back, and delays the leader's proposals meanwhile. A command that the
// leader evaluated before the transfers is then proposed on the same replica, but in a later term.
func (n *injection) pingPong(l leaderStatus) {
	home, id := l.store.id, l.Range
	stall := between(n.r, 50*ms, 300*ms)
	l.store.proposalStallEnd = n.c.k.now + stall
	n.c.k.after(stall, 0, "ping", func() { n.transferTo(l, n.pickFollower(l)) })
	for i := range 6 {
		n.c.k.after(stall+int64(i+1)*between(n.r, 100*ms, 300*ms), 0, "pong", func() {
			for _, l := range n.c.leaders() {
				if l.Range == id && l.store.id != home {
					n.transferTo(l, home)
				}
			}
		})
	}
}

func (n *injection) split(l leaderStatus) { n.c.operator.split(l) }

// splitCrash splits a range and crashes one of its stores at about the time when that store applies the split.
func (n *injection) splitCrash(l leaderStatus) {
	if n.c.operator.split(l) {
		s := n.c.store(proto.StoreID(oneOf(n.r, l.Descriptor.Replicas...).StoreId))
		n.after(between(n.r, 0, 60*ms), "crash", func() { n.crash(s) })
	}
}

// move moves a replica away from a store, which may be the leader's.
func (n *injection) move(l leaderStatus) {
	n.c.operator.move(l, proto.StoreID(oneOf(n.r, l.Descriptor.Replicas...).StoreId))
}

// splitBehind stalls the applies of a follower and splits its range. Before the follower has applied the split,
// splitBehind moves one of the two halves off the follower's store.
func (n *injection) splitBehind(l leaderStatus) {
	s := n.c.store(n.pickFollower(l))
	stall := between(n.r, 4*sec, 12*sec)
	n.stallApplierOf(s, l.Range, stall)
	end := l.Descriptor.End
	if !n.require(n.c.operator.split(l), "the range can't be split") {
		return
	}
	moveLeft := n.r.IntN(3) == 0
	n.c.k.after(between(n.r, 300*ms, 2*sec), 0, "move", func() {
		for _, cur := range n.c.leaders() { // the right half ends where the whole range did
			isRight := cur.Range != l.Range && string(cur.Descriptor.End) == string(end)
			if (moveLeft && cur.Range == l.Range || !moveLeft && isRight) &&
				replicaOn(cur.Descriptor, s.id) != nil {
				n.c.operator.move(cur, s.id)
			}
		}
	})
}
