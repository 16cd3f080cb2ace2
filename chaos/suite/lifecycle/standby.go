package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the commands of vipkv standby. The sequence's cluster is east. West lives for one step.

// withPeer pairs the cluster with a new one while f runs.
func (s *sequence) withPeer(f func(cluster *bubble.Cluster, west *client.Admin)) {
	s.withPeerAt(0, f)
}

// withPeerAt is withPeer with an offset of the new cluster's clock.
func (s *sequence) withPeerAt(ahead time.Duration, f func(cluster *bubble.Cluster, west *client.Admin)) {
	c, err := s.cluster.NewNeighbor()
	s.must(err)
	defer c.Close()
	c.SetClock(c.AddStopped(c.EmptyDirs()), ahead)
	s.must(c.Start(1))
	s.must(c.WaitHealthy(s.ctx, 1))
	root, err := s.wire.open(s.ctx, c)
	s.must(err)
	defer root.Close()
	west := root.Admin()
	s.must(sites.Pair(s.ctx, sites.Site{Name: "east", Admin: s.admin}, sites.Site{Name: "west", Admin: west}))
	s.peer = c.ClientOptions().Endpoints
	f(c, west)
	s.peer = nil
	for _, admin := range []*client.Admin{s.admin, west} {
		s.await(patience, "the end of the pairing", func() error { return admin.Unpair(s.ctx) })
	}
}

func (s *sequence) awaitGoal(admin *client.Admin, names []string, goal sites.Goal) {
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	s.must(sites.Await(ctx, admin, names, goal))
}

// addStandby copies tenants to west while one of them writes, and returns their names.
func (s *sequence) addStandby(tenants *vipkvpb.TenantChoice, writing *tenant) (names []string) {
	s.logf("add %v", tenants)
	s.whileWriting(writing, 100*time.Millisecond, func() {
		added, err := s.admin.AddStandby(s.ctx, &vipkvpb.AddStandbyRequest{Tenants: tenants})
		s.must(err)
		names = sites.Names(added)
		s.awaitGoal(s.admin, names, sites.Following)
	})
	return names
}

// verifyAndRemove checks that the standby's copies are identical, and deletes them.
func (s *sequence) verifyAndRemove(standby *client.Admin, names []string) {
	s.awaitGoal(standby, names, sites.Following)
	for _, name := range names {
		v, err := sites.Verify(s.ctx, standby, name, nil)
		s.must(err)
		equalLists(s, "the differences of the standby of "+name, v.Differences, nil)
	}
	_, err := standby.RemoveStandby(s.ctx, &vipkvpb.RemoveStandbyRequest{Tenants: &vipkvpb.TenantChoice{All: true}})
	s.must(err)
	s.awaitGoal(standby, names, sites.Removed)
}

// work plays the calls of applications, with the given actions among them.
func (s *sequence) work(more ...func() bool) {
	steps := append(more, s.put, s.deleteKey, s.count, s.deleteRange, s.commit, s.append, s.edit, s.redact, s.truncate, s.deleteStream,
		s.setMembers, s.send, s.markRead, s.amend, s.eraseUser, s.scan, s.retry, s.continueWatches, s.syncDevices, s.consume, s.writeInOrder)
	for _, i := range s.rand.Perm(len(steps)) {
		time.Sleep(2 * time.Millisecond) // as between steps
		s.marks = append(s.marks, s.now())
		steps[i]()
	}
}

// switchSites moves all tenants to west and back. The model does not notice: data, history, credentials, request ids,
// watches, devices and consumers continue.
func (s *sequence) switchSites() bool {
	if !s.addOldCA() {
		return false
	}
	s.withPeer(func(_ *bubble.Cluster, west *client.Admin) {
		east, all := s.admin, &vipkvpb.TenantChoice{All: true}
		names := s.addStandby(all, s.drawActive())
		s.backUpBothSites(west)
		s.work(s.split, s.splitStream, s.rotateTenantKeys, s.grantAccess, s.revokeAccess, s.setQuota)
		left := s.now()
		home := s.wire.lastExchange().conn
		_, err := east.DeleteTenant(s.ctx, s.drawActive().name)
		equal(s, "the status of the deletion of a paired tenant", status.Code(err), codes.FailedPrecondition)
		direct, err := s.cluster.Admin(s.ctx) // it reaches east while the wire is redirected
		s.must(err)
		standby, serving := west, direct
		for _, to := range []struct {
			admin    *client.Admin
			endpoint string
		}{{west, s.peer[0]}, {east, ""}} {
			s.awaitRotations()
			advance := s.lead && to.admin == west
			var pending message
			if advance {
				s.refuseUnderLead(standby)
				pending = s.sendDated(s.drawActive())
			} else {
				s.drill(standby)
			}
			standby, serving = serving, standby
			s.logf("switch, and send the calls to %q", to.endpoint)
			s.wire.redirect(to.endpoint)
			s.awaitGoal(to.admin, names, sites.Following)
			_, err := to.admin.SwitchStandby(s.ctx, &vipkvpb.SwitchStandbyRequest{Tenants: all, AdvanceClock: advance})
			s.must(err)
			s.awaitGoal(to.admin, names, sites.Serving)
			if s.admin = to.admin; to.admin == east {
				s.stays = append(s.stays, window{left, s.now()})
			}
			for i := range s.answered { // the client may have learned west's address
				if a := &s.answered[i]; a.step == s.result.Steps {
					a.conn = home
				}
			}
			if s.readAll(); advance {
				s.repeatDated(pending)
			}
			s.work(s.checkAccess)
			s.backUpBothSites(standby)
		}
		s.verifyAndRemove(west, names)
	})
	s.checkWindows(s.destinations[0])
	return s.listTenants()
}

// promoteStandby promotes the standby of a new clone while the link is cut, and east still writes. East rejoins, and the
// tenant stays at west, or is shredded there.
func (s *sequence) promoteStandby() bool {
	if !s.addOldCA() {
		return false
	}
	original := s.drawActive()
	s.makeRoom(original)
	from, _ := s.fromCluster(original, 0)
	t := s.fill(from)
	from.Close()
	s.say(t)
	s.withPeer(func(cluster *bubble.Cluster, west *client.Admin) {
		one := &vipkvpb.TenantChoice{Name: t.name}
		names, copied := s.addStandby(one, t), s.now()
		restores := s.backUpAcrossPromotion(t, west)
		promote := &vipkvpb.PromoteStandbyRequest{Tenants: one, AcceptLoss: true}
		_, err := west.PromoteStandby(s.ctx, promote)
		equal(s, "the status of a promotion while a switch is possible", status.Code(err), codes.FailedPrecondition)
		time.Sleep(reporting)
		s.whileWriting(t, 100*time.Millisecond, func() {
			time.Sleep(s.between(0, time.Second))
			s.cutFrom(cluster)
			time.Sleep(time.Second)
		})
		crossing := s.beforeBranch(t, s.say)
		promoted, err := west.PromoteStandby(s.ctx, promote)
		s.must(err)
		lostAfter := promoted.Tenants[0].LostAfter
		s.logf("%v has lost the writes after %d", t, lostAfter)
		equal(s, fmt.Sprint("whether that is after ", copied), lostAfter >= copied, true)
		s.judgeTenantAt(west, t.name, backupOf(t, lostAfter))
		restores(lostAfter)
		s.setMembersIn(t)
		s.cluster.Net.HealAll()
		s.rejoin(t)
		s.afterPromotion(crossing, t)
		s.eraseAfterPromotion(t, west)
		if s.cfg.Seed%2 == 0 {
			s.shredOverCutLink(t, cluster, west)
			return
		}
		_, err = s.admin.DeleteTenant(s.ctx, t.name+"-lost")
		s.must(err)
		s.verifyAndRemove(s.admin, names)
	})
	t.phase = deleted
	t.settle(s.now())
	return s.listTenants()
}

func (s *sequence) cutFrom(west *bubble.Cluster) {
	for n := range s.cluster.Len() {
		s.cluster.Net.Cut(s.cluster.Addr(n+1), west.Addr(1))
		s.cluster.Net.Cut(west.Addr(1), s.cluster.Addr(n+1))
	}
}

// rejoin waits until a tenant has learned of a promotion, judges the clone with its lost writes, and makes it a standby.
func (s *sequence) rejoin(t *tenant) {
	var paired *vipkvpb.StandbyStatus
	s.await(patience, "the news of the promotion", func() (err error) {
		paired, err = s.admin.StandbyStatus(s.ctx, t.name)
		s.must(err)
		return unless(slices.Contains(sites.Names(paired, vipkvpb.PairRole_PAIR_ROLE_SUPERSEDED), t.name), paired)
	})
	time.Sleep(reporting)
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	if _, err := t.client.Put(ctx, []byte(keyName(0)), []byte("refused"), client.PutOptions{}); !is[*rpcerr.NotPrimaryError](err) {
		s.failf("the former primary answers a write with %v", err)
	}
	s.judgeLostWrites(t)
	req := &vipkvpb.RejoinStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: t.name}}
	_, err := s.admin.RejoinStandby(s.ctx, req)
	equal(s, "the status of a rejoin without a clone", status.Code(err), codes.FailedPrecondition)
	for range 2 {
		clone, err := sites.KeepLost(s.ctx, s.admin, paired.Tenants[0])
		s.must(err)
		equal(s, "the name of the clone", clone, t.name+"-lost")
	}
	s.judgeTenantAt(s.admin, t.name+"-lost", backupOf(t, s.now()))
	_, err = s.admin.RejoinStandby(s.ctx, req)
	s.must(err)
}

// judgeTenantAt compares a tenant of any cluster with its original.
func (s *sequence) judgeTenantAt(admin *client.Admin, name string, of original) {
	copied, err := restore.FromCluster(s.ctx, admin, name, 0)
	s.must(err)
	defer copied.Close()
	got := sink{newState()}
	s.must(copied.Copy(s.ctx, got))
	s.judgeCopy(got.state, copied.Origin.At, of)
}
