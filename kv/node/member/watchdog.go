package member

import (
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/watchdog"
)

// Checks returns what must not stand still, in the member and in its components.
func (m *Member) Checks() []watchdog.Check {
	s := m.server
	active := func() bool { _, ok := s.driver.Active(); return ok }
	return slices.Concat([]watchdog.Check{
		{Name: "the lock of the address book", Lock: &m.peers.mu},
		{Name: "the lock of the links to other nodes", Lock: &m.links.mu},
		{Name: "the lock of the cluster's time", Lock: &m.time.mu},
		{Name: "the lock of the heartbeats", Lock: &m.reporter.mu},
	}, s.oracle.Checks(), s.driver.Checks(), []watchdog.Check{
		// Without heartbeats, no router finds a range that has split here.
		{Name: "the loop that sends heartbeats", Works: m.reporter.pulse.Moved, Limit: m.reporter.beatTimeout() + m.reporter.interval + 2*time.Second},
		{Name: "the loop that starts the timestamp oracle", Works: s.oraclePulse.Moved},
		{Name: "the loop that starts the placement driver", Works: s.driverPulse.Moved},
		{Name: "the timestamp oracle", Works: s.oracle.Current, LeaderOnly: true, Excused: s.awaitsReplication},
		{Name: "the start of the placement driver", Works: active, LeaderOnly: true, Excused: s.awaitsReplication, Limit: 3 * activationTimeout},
	}, m.stamps.batcher.Checks(), m.router.Checks(), m.executor.Checks(), m.scheduler.Checks(), m.commits.Checks())
}

// Overloaded reports whether this node is short of CPU, or its placement driver has more work than the one core that its lock allows.
func (m *Member) Overloaded() bool { return m.server.driver.Crowded() || m.scheduler.ShortOfCPU() }

// awaitsReplication reports whether the system range waits for a quorum, or for its voters' disks. Raft deals with the one, and
// replica.Config.OverdueTicks with the other.
func (s *placementServer) awaitsReplication() bool {
	ctx, cancel := s.cfg.Wait.WithTimeout(context.Background(), 250*time.Millisecond)
	defer cancel()
	awaits, err := s.store.AwaitsQuorum(ctx, proto.SystemRange)
	st, ok := s.store.Status(proto.SystemRange)
	return awaits || err != nil || !ok || st.FullDisks != nil // the store gives up the ranges of a worker that does not answer
}
