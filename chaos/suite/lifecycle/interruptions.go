package lifecycle

import (
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file interrupts long work. Slow links make the work on a small tenant last long enough.

const (
	slowLink = 30 * time.Millisecond
	// looksMax bounds the wait for the middle of some work.
	looksMax = 400
)

// delayLinks sets the delay from the sequence's nodes to those of a cluster. 0 restores the default.
func (s *sequence) delayLinks(to *bubble.Cluster, d time.Duration) {
	for a := range s.cluster.Len() {
		for b := range to.Len() {
			s.cluster.Net.Delay(s.cluster.Addr(a+1), to.Addr(b+1), d)
		}
	}
}

// slowlyUntil delays the links to a cluster until a condition holds, or for looksMax looks.
func (s *sequence) slowlyUntil(to *bubble.Cluster, reached func() bool) {
	s.delayLinks(to, slowLink)
	defer s.delayLinks(to, 0)
	for i := 0; i < looksMax && !reached(); i++ {
		time.Sleep(slowLink)
	}
}

// interruptRotation changes the ranges or their leaders during a pass. It reports whether it has met one.
func (s *sequence) interruptRotation() bool {
	t := s.drawActive()
	s.splitTenant(t)
	_, err := s.admin.RotateTenantKeys(s.ctx, t.name, "")
	s.must(err)
	t.rotated = true
	phase := pick(s, vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_RESEALING, vipkvpb.KeyRotationPhase_KEY_ROTATION_PHASE_CHECKING)
	var seen *vipkvpb.KeyRotation
	s.slowlyUntil(s.cluster, func() bool {
		info, err := s.admin.TenantKeys(s.ctx, t.name)
		s.must(err)
		seen = info.Rotation
		return seen == nil || seen.Phase >= phase
	})
	s.logf("%v at %v", t, seen)
	pick(s, s.losePower, s.restart, s.merge, func() bool { return s.splitTenant(t) })()
	s.awaitRotation(t)
	return seen.GetPhase() == phase
}

// interruptFirstCopy gives a tenant a standby in spite of an interruption, and compares the two.
func (s *sequence) interruptFirstCopy() (met bool) {
	if !s.addOldCA() {
		return false
	}
	t := s.drawActive()
	for range 3 {
		s.splitTenant(t)
	}
	s.withPeer(func(other *bubble.Cluster, west *client.Admin) {
		names := []string{t.name}
		s.whileWriting(t, 500*time.Millisecond, func() {
			_, err := s.admin.AddStandby(s.ctx, &vipkvpb.AddStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: t.name}})
			s.must(err)
			met = s.interruptCopy(other, west)
			s.awaitGoal(s.admin, names, sites.Following)
		})
		s.verifyAndRemove(west, names)
	})
	return met
}

// interruptCopy cuts the link or west's power once a first copy has some rows. It reports whether others were left.
func (s *sequence) interruptCopy(other *bubble.Cluster, west *client.Admin) bool {
	var seen []*vipkvpb.PairedTenant
	s.slowlyUntil(other, func() bool {
		st, err := west.StandbyStatus(s.ctx, "")
		s.must(err)
		seen = st.Tenants
		return slices.ContainsFunc(seen, func(t *vipkvpb.PairedTenant) bool { return t.CopiedBytes > 0 || t.Position != 0 })
	})
	down := pick(s, time.Second, 12*time.Second) // after the longer time, rounds run between the pages
	s.logf("interrupt the first copy for %v at %v", down, seen)
	if link := (mishaps{sequence: s, other: other}); s.oneIn(2) {
		link.block(true, true)
		time.Sleep(down)
		link.block(false, false)
	} else {
		other.PowerLoss(1)
		time.Sleep(down)
		s.must(other.Start(1))
		s.must(other.WaitHealthy(s.ctx, 1))
	}
	return len(seen) > 0 && seen[0].Copy != nil
}
