package lifecycle

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file checks that a promotion works whenever the status has said so: with different clocks, after rollbacks, and on a link
// that works in one direction.

const (
	maxLag = 5 * time.Second
	// trimTime is enough for a standby to apply a write, and for its primary to trim the journal.
	trimTime = 4 * time.Second
)

// mishaps is one run of promoteAfterMishaps.
type mishaps struct {
	*sequence
	t     *tenant
	one   *vipkvpb.TenantChoice
	names []string
	other *bubble.Cluster
	west  *client.Admin
}

// promoteAfterMishaps promotes the standby of a new clone, brings the tenant back to east by another promotion, and deletes it.
func (s *sequence) promoteAfterMishaps() bool {
	if !s.addOldCA() {
		return false
	}
	original := s.drawActive()
	s.makeRoom(original)
	from, _ := s.fromCluster(original, 0)
	t := s.fill(from)
	from.Close()
	behind := pick(s, 0, 3*time.Second, 3*time.Minute, time.Hour)
	s.logf("west's clock is %v behind", behind)
	s.withPeerAt(-behind, func(other *bubble.Cluster, west *client.Admin) {
		m := mishaps{sequence: s, t: t, one: &vipkvpb.TenantChoice{Name: t.name}, other: other, west: west}
		m.names = s.addStandby(m.one, t)
		_, err := s.admin.AddStandby(s.ctx, &vipkvpb.AddStandbyRequest{Tenants: m.one, MaxLagMs: new(maxLag.Milliseconds())})
		s.must(err)
		m.awaitTenant(s.admin, "the bound", (*vipkvpb.PairedTenant).GetMaxLagEnforced)
		lostAfter := m.promoteWest(behind > time.Minute)
		m.returnEast(lostAfter)
		m.awaitTenant(west, "the news of east's promotion", isSuperseded)
		_, err = west.RejoinStandby(s.ctx, &vipkvpb.RejoinStandbyRequest{Tenants: m.one, Discard: true, DeleteFirst: s.oneIn(2)})
		s.must(err)
		s.verifyAndRemove(west, m.names)
	})
	_, err := s.admin.DeleteTenant(s.ctx, t.name)
	s.must(err)
	t.phase = deleted
	t.settle(s.now())
	return s.listTenants()
}

func isSuperseded(t *vipkvpb.PairedTenant) bool {
	return t.Role == vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED
}

func (m mishaps) check(site *client.Admin) *vipkvpb.PairedTenant {
	st, err := site.CheckStandby(m.ctx, m.t.name)
	m.must(err)
	equal(m.sequence, "the number of paired tenants", len(st.Tenants), 1)
	return st.Tenants[0]
}

func (m mishaps) awaitTenant(site *client.Admin, what string, goal sites.Goal) {
	m.await(patience, what, func() error {
		t := m.check(site)
		return unless(goal(t), t)
	})
}

// block decides which cluster can open connections to the other.
func (m mishaps) block(fromEast, fromWest bool) {
	m.logf("the link is blocked from east: %t, from west: %t", fromEast, fromWest)
	for n := range m.cluster.Len() {
		m.cluster.Net.Firewall(m.cluster.Addr(n+1), m.other.Addr(1), fromEast)
		m.cluster.Net.Firewall(m.other.Addr(1), m.cluster.Addr(n+1), fromWest)
	}
}

// rollBackWest starts west from an image that was made before meanwhile, and waits until the standby has noticed that.
func (m mishaps) rollBackWest(standby *client.Admin, meanwhile func()) {
	m.logf("roll west back")
	image, err := m.other.Copy(1)
	m.must(err)
	meanwhile()
	m.other.PowerLoss(1)
	m.other.ReplaceDirs(1, image)
	m.must(m.other.Start(1))
	m.awaitTenant(standby, "a stale standby", func(t *vipkvpb.PairedTenant) bool { return t.State == vipkvpb.PairState_PAIR_STATE_STALE })
}

// promote requires that a promotion ends within the call, and returns the timestamp after which writes are lost.
func (m mishaps) promote(site *client.Admin, req *vipkvpb.PromoteStandbyRequest) uint64 {
	req.Tenants, req.AcceptLoss = m.one, true
	m.logf("promote %v", req)
	st, err := site.PromoteStandby(m.ctx, req)
	m.must(err)
	equal(m.sequence, fmt.Sprint("whether the promoted tenant serves: ", st.Tenants), sites.Serving(st.Tenants[0]), true)
	return st.Tenants[0].LostAfter
}

func (m mishaps) promoteWest(wrongClock bool) (lostAfter uint64) {
	write := func() { m.whileWriting(m.t, 200*time.Millisecond, func() { time.Sleep(trimTime) }) }
	if m.oneIn(2) {
		m.block(m.oneIn(2), false)
		write()
	} else if m.rollBackWest(m.west, write); m.oneIn(2) {
		_, err := m.west.RejoinStandby(m.ctx, &vipkvpb.RejoinStandbyRequest{Tenants: m.one})
		m.must(err)
		time.Sleep(m.between(0, 2*time.Second))
	}
	promised := m.check(m.admin).Promotable
	m.block(true, true)
	m.exceedMaxLag()
	before := m.check(m.west)
	if promised = promised || before.Promotable; !promised {
		equal(m.sequence, fmt.Sprint("whether there is a reason for ", before), wrongClock, true)
		_, err := m.west.PromoteStandby(m.ctx, &vipkvpb.PromoteStandbyRequest{Tenants: m.one, AcceptLoss: true})
		equal(m.sequence, "the status of a promotion with a wrong clock", status.Code(err), codes.FailedPrecondition)
		equal(m.sequence, "the generation after that", m.check(m.west).Generation, before.Generation)
	}
	lostAfter = m.promote(m.west, &vipkvpb.PromoteStandbyRequest{AdvanceClock: !promised})
	m.judgeTenantAt(m.west, m.t.name, backupOf(m.t, lostAfter))
	return lostAfter
}

// exceedMaxLag checks that a primary without its standby refuses writes, until the bound is lifted.
func (m mishaps) exceedMaxLag() {
	time.Sleep(maxLag + time.Second)
	ctx, cancel := context.WithTimeout(m.ctx, 2*time.Second)
	defer cancel()
	if _, err := m.t.client.Put(ctx, []byte(keyName(0)), []byte("refused"), client.PutOptions{}); !rpcerr.IsStandbyBehind(err) {
		m.failf("beyond its bound, the primary answers a write with %v", err)
	}
	_, err := m.admin.ResumeStandby(m.ctx, &vipkvpb.ResumeStandbyRequest{Tenants: m.one, LiftMaxLag: true})
	m.must(err)
	m.whileWriting(m.t, 100*time.Millisecond, func() { time.Sleep(300 * time.Millisecond) })
}

// returnEast lets east learn of the promotion without asking. Then it undoes the promotion, or takes over from a rolled-back west.
func (m mishaps) returnEast(lostAfter uint64) {
	m.block(true, false)
	m.awaitTenant(m.admin, "the news of the promotion on a one-way link", isSuperseded)
	if m.oneIn(2) {
		equal(m.sequence, "the end of the common history", m.promote(m.admin, &vipkvpb.PromoteStandbyRequest{Force: true}), lostAfter)
		m.block(false, false)
		m.judgeTenantAt(m.admin, m.t.name, backupOf(m.t, m.now()))
		return
	}
	m.block(false, false)
	_, err := m.admin.RejoinStandby(m.ctx, &vipkvpb.RejoinStandbyRequest{Tenants: m.one, Discard: true})
	m.must(err)
	m.awaitGoal(m.admin, m.names, sites.Following)
	m.rollBackWest(m.admin, func() { time.Sleep(trimTime) })
	equal(m.sequence, "whether east can be promoted", m.check(m.admin).Promotable, true)
	m.promote(m.admin, &vipkvpb.PromoteStandbyRequest{})
	m.judgeTenantAt(m.admin, m.t.name, backupOf(m.t, lostAfter))
}
