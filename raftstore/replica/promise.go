package replica

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/support"
)

// promise is a follower's promise to its leader: it will neither vote nor campaign, except in a transfer of leadership.
// The promise ends when the epoch of support ends, when the leader releases the follower, or when the follower hears
// from a newer leader.
type promise struct {
	// term, leader and store describe the last leader from which the replica has heard. They keep their values when the
	// promise ends. Before the first message, term is the term with which the replica was loaded, and the others are 0.
	term, leader, store uint64
	// epoch is the epoch in which this store supported the leader's store when the promise was made. 0: there is no
	// promise.
	epoch support.Epoch
	// withdrawn is true if the promise has ended because this store withdrew its support from the leader's store.
	withdrawn bool
	// yielded is true if the replica has given up its turn to campaign (hasTurnToCampaign) in favour of another
	// candidate.
	yielded bool
}

// SetSupport gives the core its store's new support.View. Call it whenever View.Starting or View.Pairs changes. Views
// must arrive in order. A delay is safe, because it only makes promises last longer.
func (c *Core) SetSupport(v *support.View) {
	c.guard(func() {
		before := c.support
		c.support = v
		changed := func(p *internalpb.Replica) bool {
			return c.pair(p.StoreId) != before.Pairs[proto.StoreID(p.StoreId)]
		}
		for _, id := range c.order {
			r := c.replicas[id]
			if before.Starting && !v.Starting { // restart the turns (hasTurnToCampaign)
				r.leaderlessTicks = min(r.leaderlessTicks, c.cfg.ElectionTicks-1)
			}
			switch p := &r.promise; {
			case p.epoch != 0 && p.epoch != c.pair(p.store).Given:
				p.withdrawn = true
				r.endPromise()
			case r.leads() && slices.ContainsFunc(r.state.Desc.Replicas, changed):
				c.markDirty(r)
			}
		}
	})
}

// pair returns the state of the support between this store and the given one.
func (c *Core) pair(store uint64) support.Pair { return c.support.Pairs[proto.StoreID(store)] }

// acceptLeader handles a message from a leader, and makes a promise to that leader if this store supports the leader's
// store. It returns false if the message must be dropped because this store has withdrawn its support. Dropping it
// matters when the leader can send but not receive: raft ignores candidates as long as it hears from a leader, so that
// leader's heartbeats would block all elections.
func (r *replica) acceptLeader(m *internalpb.RaftMessage, term uint64) bool {
	next := promise{term: term, leader: m.FromReplica, store: m.FromStore}
	// An uninitialised replica makes no promise: a split may drop the replica, and the promise would be forgotten.
	if r.initialised() {
		next.epoch = r.c.pair(m.FromStore).Given
	}
	if next != r.promise {
		if term < r.node.BasicStatus().HardState.GetTerm() {
			return true // the sender is a former leader; raft answers with the newer term
		}
		if r.promise.withdrawn && r.promise.term == term && next.epoch == 0 {
			fault.Reached("unsupported-leader-ignored")
			return false
		}
	}
	r.promise, r.voteRequest, r.leaderlessTicks = next, nil, 0
	return true
}

// endPromise ends the promise and makes raft forget the leader, so that the replica can vote at once and campaign
// without waiting for an election timeout.
func (r *replica) endPromise() {
	r.promise.epoch, r.resting = 0, false
	r.leaderlessTicks = r.c.cfg.ElectionTicks - 1
	_ = r.node.ForgetLeader() // never fails
	r.stepVoteRequest()
	r.c.markDirty(r)
}

// boundByPromise reports whether this replica may neither vote nor campaign. All replicas are bound for a while after
// the store starts: promises are not stored on disk, so any replica may have made one before the restart.
func (r *replica) boundByPromise() bool { return r.promise.epoch != 0 || r.c.support.Starting }

// mayCampaign reports whether this replica may start an election. The only replica of a range always may.
func (r *replica) mayCampaign() bool {
	return !r.boundByPromise() || len(r.state.Desc.GetReplicas()) == 1
}

// inquire asks the leader whether it still needs this follower's promise. The support between the stores does not end
// when a single leader steps down, so the promise would otherwise last for ever.
func (r *replica) inquire() {
	if p := &r.promise; p.epoch != 0 {
		r.sendTo(p.leader, p.store).Inquiry = &internalpb.Promise{Term: p.term, Epoch: uint64(p.epoch)}
	}
}

// handleRelease ends the promise p, if it is still the current one. A former leader sends p in answer to an inquiry
// (answerInquiry).
func (r *replica) handleRelease(p *internalpb.Promise) {
	if r.promise.term == p.Term && r.promise.epoch == support.Epoch(p.Epoch) {
		fault.Reached("promise-released")
		r.endPromise()
	}
}

// campaignTransfer is the context that raft attaches to vote requests during a leadership transfer.
const campaignTransfer = "CampaignTransfer"

// deferVote holds back a vote request while a promise binds this replica, and reports whether it did. The replica keeps
// the newest such request and passes it to raft when the promise ends. Otherwise the candidate would ask again only
// after another election timeout.
func (r *replica) deferVote(m *internalpb.RaftMessage, request *raftpb.Message) bool {
	if !r.boundByPromise() || string(request.GetContext()) == campaignTransfer {
		return false
	}
	r.voteRequest = func() { r.step(m, request) }
	return true
}

// stepVoteRequest passes the deferred vote request, if any, to raft once the promise has ended.
func (r *replica) stepVoteRequest() {
	if step := r.voteRequest; step != nil && !r.boundByPromise() {
		fault.Reached("vote-after-promise")
		r.voteRequest = nil
		step()
	}
}

// turnTicks is the time that one follower has to win an election before the next one campaigns.
const turnTicks = 3

// yieldTurn gives up this replica's turn to campaign (see hasTurnToCampaign) if the candidate in request has a log at
// least as up to date as this replica's. Otherwise the two could split the votes.
func (r *replica) yieldTurn(request *raftpb.Message) {
	candidateVsOwn := cmp.Or(cmp.Compare(request.GetLogTerm(), r.log.lastTerm),
		cmp.Compare(request.GetIndex(), r.log.last))
	r.promise.yielded = r.promise.yielded || candidateVsOwn >= 0
}

// takeTurn is called after a request for a pre-vote. If this replica has lost its leader too and has not yielded, the
// candidate's log is behind, as that of a spare follower usually is (gather.go). With three replicas that candidate cannot
// win, so this one campaigns without waiting for its turn.
func (r *replica) takeTurn() {
	if len(r.state.Desc.GetReplicas()) == 3 && r.mayLead(uint64(r.replicaID)) && !r.promise.yielded && r.mayCampaign() &&
		r.leaderlessTicks >= r.c.cfg.ElectionTicks-1 && r.c.campaigns < r.c.cfg.CampaignsMax &&
		r.raftStatus.RaftState == raft.StateFollower && r.currentTerm() == r.promise.term {
		fault.Reached("turn-taken")
		r.c.campaigns++
		r.campaign()
	}
}

// hasTurnToCampaign reports whether it is this replica's turn to campaign. Raft lets each follower wait for a random
// time, so that they do not split the votes. To fail over faster, the followers first take turns in a fixed order that
// each of them derives from the descriptor. If none of them wins, raft's randomised timeouts take over.
func (r *replica) hasTurnToCampaign() bool {
	lateTicks := r.leaderlessTicks - r.c.cfg.ElectionTicks // since the election timeout
	if lateTicks < 0 || r.promise.yielded || r.raftStatus.RaftState != raft.StateFollower ||
		r.currentTerm() != r.promise.term {
		return false
	}
	var others []uint64 // all voters except the lost leader
	for _, p := range r.state.Desc.GetReplicas() {
		if staysVoter(p) && p.ReplicaId != r.promise.leader {
			others = append(others, p.ReplicaId)
		}
	}
	// The range id rotates the order, so that the ranges of a failed store get different new leaders.
	turn, n := uint64(lateTicks/turnTicks), uint64(len(others))
	return turn < n && others[(uint64(r.id)+turn)%n] == uint64(r.replicaID)
}
