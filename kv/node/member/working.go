package member

import "time"

// AllRangesWork reports whether the placement driver has just said that every range has a leader and a quorum.
func (m *Member) AllRangesWork() bool {
	silence, _ := m.reporter.sinceLastAnswer()
	h, ok := m.reporter.clusterHealth()
	return ok && silence < 2*m.cfg.HeartbeatInterval+2*time.Second && h.WithoutLeader == 0 && h.WithoutQuorum == 0
}
