package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
)

// On a busy core, a leader leaves out the messages whose work its next entries do: those that only announce a commit
// index, and heartbeats.

// busyAppends is the threshold for a busy core: its leaders send this many messages with entries in a tick.
const busyAppends = 12

func (c *Core) isBusy() bool {
	return max(c.appendsSent, c.appendsBefore) >= busyAppends || fault.Buggify("delay-commit")
}

// holdAppend reports whether a MsgApp is held back.
func (r *replica) holdAppend(m *raftpb.Message) bool {
	if len(m.Entries) > 0 {
		r.c.appendsSent++
	}
	return r.gather(m) || r.delayCommit(m)
}

// delayCommit holds back a MsgApp that only announces a new commit index, and reports whether it did. It does so only
// on a busy core. The range's next entries carry that index; if none follow, the next tick sends the message.
func (r *replica) delayCommit(m *raftpb.Message) bool {
	r.dropDelayedCommit(m.GetTo())
	if len(m.Entries) > 0 || !r.c.isBusy() || !r.leads() || r.changeID != 0 || m.GetIndex() != r.log.last {
		return false
	}
	r.delayedCommits = append(r.delayedCommits, m)
	return true
}

func (r *replica) dropDelayedCommit(to uint64) {
	r.delayedCommits = slices.DeleteFunc(r.delayedCommits, func(old *raftpb.Message) bool { return old.GetTo() == to })
}

// sendDelayedCommits sends all that the leader has held back.
func (r *replica) sendDelayedCommits() {
	r.sendGathered()
	for _, m := range r.delayedCommits {
		r.send(m)
	}
	r.delayedCommits = nil
}

// AnnounceCommit makes a leader send its followers the entries and the commit index now, if it has held them back.
func (c *Core) AnnounceCommit(id proto.RangeID) {
	c.guard(func() {
		if r := c.replicas[id]; r != nil {
			r.sendDelayedCommits()
		}
	})
}

// contact has the values of replica.ticks at which a leader last sent entries to a follower, and at which that follower
// last acknowledged any.
type contact struct {
	follower        uint64
	sentAt, ackedAt int
}

func (r *replica) contactWith(follower uint64) *contact {
	for i := range r.contacts {
		if r.contacts[i].follower == follower {
			return &r.contacts[i]
		}
	}
	never := -r.c.cfg.HeartbeatTicks - 1
	r.contacts = append(r.contacts, contact{follower, never, never})
	return &r.contacts[len(r.contacts)-1]
}

// omitsHeartbeat reports whether entries and their acknowledgements have done the work of a heartbeat since the previous
// one. The follower must have promised, so that its election timer does not matter.
func (r *replica) omitsHeartbeat(m *raftpb.Message) bool {
	if len(m.Context) > 0 || r.heartbeatDue || !r.leads() || !r.c.isBusy() {
		return false
	}
	c := r.contactWith(m.GetTo())
	omits := r.ticks-min(c.sentAt, c.ackedAt) <= r.c.cfg.HeartbeatTicks && r.hasPromised(replicaByID(r.state.Desc, m.GetTo()))
	fault.Sometimes("heartbeat-omitted", omits)
	return omits
}
