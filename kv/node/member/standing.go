package member

import (
	"errors"
	"fmt"
	"slices"
	"time"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// standing follows the placement driver's verdicts on whether the other nodes can rely on this node's votes.
//
// A starting node needs one good verdict. After that, bad verdicts count only once they have lasted for a while, because
// elections and splits cause short ones. They do not count while another node is down. That node already keeps the
// others from being stopped, and the survivors must stay in the clients' load balancer.
type standing struct {
	reliable bool
	whyNot   string // from the last verdict
	// doubted is true while bad verdicts count against a reliable node, and doubtedMs is the time of the first.
	doubted   bool
	doubtedMs int64
	lastMs    int64 // the time of the last verdict
}

// observe takes a verdict. patience is how long bad verdicts, or none, may last.
func (s *standing) observe(verdict *internalpb.Standing, nowMs int64, patience time.Duration) {
	if nowMs-s.lastMs > patience.Milliseconds() { // the node was out of touch, and may have fallen behind
		s.reliable = false
	}
	s.whyNot, s.lastMs = verdict.WhyNot, nowMs
	switch {
	case verdict.WhyNot == "":
		s.reliable, s.doubted = true, false
	case verdict.OthersDown:
		s.doubted = false
	case !s.doubted:
		s.doubted, s.doubtedMs = true, nowMs
	case nowMs-s.doubtedMs > patience.Milliseconds():
		s.reliable = false
	}
}

// verdictOf returns the verdict in the answer to a heartbeat. A driver with an older binary gives none. The node then
// judges by the health of the whole cluster, and by whether the nodes that it reaches have reached it too.
func verdictOf(resp *internalpb.HeartbeatResponse, unconfirmed, reached []uint64) *internalpb.Standing {
	if resp.Standing != nil {
		return resp.Standing
	}
	h := resp.Health
	verdict := &internalpb.Standing{OthersDown: h.GetLiveNodes() < h.GetNodes()}
	switch i := slices.IndexFunc(unconfirmed, func(id uint64) bool { return !verdict.OthersDown || slices.Contains(reached, id) }); {
	case i >= 0:
		verdict.WhyNot = fmt.Sprintf("it and node %d do not reach each other in both directions", unconfirmed[i])
	case h.GetUnderReplicated()+h.GetWithoutLeader() > 0:
		verdict.WhyNot = "some ranges lack a leader or a replica, and the placement driver's binary is too old to say whose"
	}
	return verdict
}

// patience is how long a node stays ready without an answer of the placement driver.
func (r *reporter) patience() time.Duration { return 4*r.interval + 2*time.Second }

// Reliable returns nil if the other nodes can rely on this node's votes: they reach it, and its replicas are up to date.
// The answer is as old as the driver's last one, so the caller also checks Ready.
func (m *Member) Reliable() error {
	r := m.reporter
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.standing.reliable {
		return nil
	}
	return errors.New("the other nodes cannot rely on this node's votes: " + r.standing.whyNot)
}
