package lifecycle

import (
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
)

// bootWithWrongClocks starts all nodes with clocks that are ahead, and corrects them. Tokens must then work, and a new cluster
// must restore the backups. The cluster's time stays ahead of every new peer's, so this belongs to the finale.
func (s *sequence) bootWithWrongClocks() bool {
	s.grantAccess()
	nodes, ahead := []int{1, 2, 3}[:s.cluster.Len()], pick(s, 20*time.Minute, 8*time.Hour)
	s.logf("%v ahead", ahead)
	owner := s.inPhase(active)[0]
	brief := s.briefPass(owner, 15*time.Minute) // expired by the wrong clocks
	before := s.now()
	s.cluster.PowerLoss(nodes...)
	for _, n := range nodes {
		s.cluster.SetClock(n, ahead)
	}
	s.startNodes(nodes...)
	for _, n := range nodes {
		s.cluster.SetClock(n, 0)
	}
	time.Sleep(spread)
	_, err := s.admin.CorrectClock(s.ctx)
	s.must(err)
	if s.oneIn(2) {
		s.cluster.PowerLoss(nodes...)
		s.startNodes(nodes...)
	}
	time.Sleep(spread)
	equal(s, "whether the timestamps have stayed ahead", millis(s.now())-millis(before) > (ahead-time.Minute).Milliseconds(), true)
	s.checkAccess()
	s.tryPass(owner, brief)
	s.put()
	s.send()
	s.closeSecondSite()
	return s.rehearseLoss()
}

// admitMoment advances a new cluster's time to a backup's, if wrong clocks have left that in the future.
func (s *sequence) admitMoment(c *bubble.Cluster, at uint64) {
	if to := time.UnixMilli(millis(at) + 1); time.Until(to) > time.Minute {
		admin, err := c.Admin(s.ctx)
		s.must(err)
		_, err = admin.AdvanceClock(s.ctx, to)
		s.must(err)
	}
}
