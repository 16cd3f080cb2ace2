package placement

import (
	"cmp"
	"fmt"
	"slices"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file decides each node's standing: whether the others can rely on its votes. If all nodes but one are in good
// standing, that one can stop without the loss of a quorum (I11). A node's standing does not depend on whether its peers
// run, so the failure of one node leaves the standing of the others as it is.

const (
	// A survey reads all ranges. So the interval between two has a tick for each surveyRangesPerTick, within these
	// limits. The upper one is shorter than the time for which a node puts up with a bad standing.
	surveyTicksMin, surveyTicksMax = 5, 15
	surveyRangesPerTick            = 40_000
)

// surveyDue reports whether this tick should call survey.
func (a *activation) surveyDue() bool {
	return a.ticks%uint64(min(max(len(a.ranges.ordered)/surveyRangesPerTick, surveyTicksMin), surveyTicksMax)) == 0
}

// survey renews the members' standings and the survival in a.health. It returns each store's part in the quorums.
func (a *activation) survey(cfg *Config) map[proto.StoreID]schedule.Votes {
	links, cuts := a.links()
	found := a.planner.Survey(a.ranges.ordered, links, cfg.LocalityLevels)
	a.health = gproto.CloneOf(a.health)
	a.health.Survival = found.Survival
	a.othersDown = false
	replaced := map[string]*member{} // by peer address: the oldest member there that has voters
	for _, m := range slices.Backward(a.members) {
		if found.Votes[m.store()].Held == 0 {
			continue
		}
		a.othersDown = a.othersDown || !m.runs()
		if address := m.rec.GetNode().GetPeerAddress(); address != "" {
			replaced[address] = m
		}
	}
	for _, m := range a.members {
		// A heartbeat may have revived the member since the planner has last seen it.
		if m.standing = nil; m.runs() && found.Votes[m.store()].Runs {
			m.standing = &internalpb.Standing{OthersDown: a.othersDown,
				WhyNot: m.whyNotReliable(found.Votes[m.store()], cuts, replaced[m.rec.GetNode().GetPeerAddress()])}
		}
	}
	return found.Votes
}

// standingOf returns the member's standing for the answer to its heartbeat.
func (a *activation) standingOf(m *member) *internalpb.Standing {
	if m.standing == nil {
		return &internalpb.Standing{WhyNot: "the placement driver has not checked its replicas yet", OthersDown: a.othersDown}
	}
	return m.standing
}

// runs reports whether the member is live, and was not told to stop.
func (m *member) runs() bool { return m.state == schedule.Live && !m.stopping }

// cuts lists for each running member the other running members with which pings fail in some direction.
type cuts map[*member][]*member

// links collects the cuts that the running members have reported.
func (a *activation) links() (schedule.Links, cuts) {
	links := schedule.Links{Cut: map[[2]proto.StoreID]bool{}, Stopping: map[proto.StoreID]bool{}}
	running, all := map[uint64]*member{}, cuts{}
	for _, m := range a.members {
		if m.runs() {
			running[uint64(m.node())] = m
		} else if m.stopping {
			links.Stopping[m.store()] = true
		}
	}
	for _, m := range a.members {
		for _, id := range slices.Concat(m.unreached, m.unconfirmed) {
			other := running[id]
			if !m.runs() || other == nil || other == m || links.Cut[[2]proto.StoreID{m.store(), other.store()}] {
				continue
			}
			links.Cut[[2]proto.StoreID{m.store(), other.store()}] = true
			links.Cut[[2]proto.StoreID{other.store(), m.store()}] = true
			all[m], all[other] = append(all[m], other), append(all[other], m)
		}
	}
	return links, all
}

// blames reports whether the cut between two members counts against the first. Each cut counts against one of its ends,
// which is enough to keep a third node from stopping. That is the end with more cuts, so that a node which nobody
// reaches does not discredit all others. Between equals, it is the one that has started since, or else the newer.
func (c cuts) blames(m, other *member) bool {
	if len(c[m]) != len(c[other]) {
		return len(c[m]) > len(c[other])
	}
	if started := slices.Contains(m.unconfirmed, uint64(other.node())); started != slices.Contains(other.unconfirmed, uint64(m.node())) {
		return started
	}
	return m.node() > other.node()
}

// whyNotReliable returns why the others cannot rely on a running member's votes, or "". oldest is the oldest member
// with voters that has the same peer address, or nil.
//
// A node that has joined at the address of another one, as a pod does after the loss of its volume, stands in for that
// one. Whoever counts running processes would otherwise miss that the old node's voters are gone.
func (m *member) whyNotReliable(votes schedule.Votes, c cuts, oldest *member) string {
	blamed := slices.IndexFunc(c[m], func(other *member) bool { return c.blames(m, other) })
	switch {
	case blamed >= 0:
		return fmt.Sprintf("it and node %d do not reach each other in both directions", c[m][blamed].node())
	case cmp.Or(oldest, m).node() < m.node():
		return fmt.Sprintf("it has taken the address of node %[1]d, whose replicas are not replaced yet; "+
			"vipkv node dead %[1]d begins that at once", oldest.node())
	case votes.Behind != 0:
		return fmt.Sprintf("its replica of range %d is catching up", votes.Behind)
	case votes.Lacking != 0:
		return fmt.Sprintf("range %d does not have three voters yet", votes.Lacking)
	}
	return ""
}
