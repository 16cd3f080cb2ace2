package lifecycle

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/lineage"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the loss of a majority, and its rehearsal. Both need three nodes, of which the first survives.

const (
	// reporting is longer than a follower may lag, and than the driver needs to hear of a new range.
	reporting = 2 * time.Second
	// meeting is the time in which related clusters have called each other.
	meeting = 6 * time.Second
)

func (s *sequence) status(c *bubble.Cluster) *vipkvpb.StatusResponse {
	status, err := c.Status(s.ctx)
	s.must(err)
	return status
}

// judgeLineage checks that a cluster names its ancestor.
func (s *sequence) judgeLineage(heir *bubble.Cluster, kind, ancestor string) {
	status := s.status(heir)
	if !slices.ContainsFunc(status.Ancestors, func(a *vipkvpb.ClusterAncestor) bool {
		return a.HeirId == status.ClusterId && a.Kind == kind && a.ClusterId == ancestor
	}) {
		s.failf("cluster %s has the lineage %v, without the %s of %s", status.ClusterId, status.Ancestors, kind, ancestor)
	}
}

// rehearseRecovery recovers a second cluster from a node that is stopped meanwhile. The first must go on serving.
func (s *sequence) rehearseRecovery() bool {
	if s.cluster.Len() == 1 {
		return false
	}
	s.logf("from node 1")
	source := s.status(s.cluster).ClusterId
	s.must(s.cluster.Stop(1))
	drill, err := s.cluster.RecoverBeside(s.ctx, true, s.cluster.Dirs(1))
	s.must(err)
	defer drill.Close()
	time.Sleep(meeting)
	for n := 2; n <= 3; n++ {
		equal(s, fmt.Sprint("whether the rehearsal has stopped node ", n), s.superseded(n), false)
	}
	s.judgeLineage(drill, lineage.Copy, source)
	s.startNodes(1)
	return s.readAll()
}

func (s *sequence) superseded(n int) bool {
	reason, err := s.cluster.NotReadyReason(s.ctx, n)
	s.must(err)
	return strings.Contains(reason, "a recovery has replaced")
}

// loseMajority follows the manual after the loss of two nodes, and the sequence continues in the recovered cluster. The
// survivor lacks only changes to one tenant's index, and one message that the model lacks too.
func (s *sequence) loseMajority() bool {
	if s.cluster.Len() == 1 {
		return false
	}
	t, old := s.drawActive(), s.status(s.cluster).ClusterId
	s.awaitRotations()
	s.say(t)
	s.leaveIndexBehind(t)
	s.cluster.PowerLoss(1)
	crossing := s.beforeBranch(t, s.sayUnmodelled)
	s.cluster.PowerLoss(2, 3)
	s.cluster.Net.HealAll()
	dirs, result, err := s.cluster.Recover(s.ctx, false, s.cluster.Dirs(1))
	s.must(err)
	s.logf("recovered, with the repairs %+v", result.Index)
	s.cluster.ReplaceDirs(1, dirs[0])
	s.must(s.cluster.Start(1))
	s.must(s.cluster.WaitHealthy(s.ctx, 1))
	s.judgeLineage(s.cluster, lineage.Recovery, old)
	if shapeOf(s.cfg.Seed).wholeDeck || !s.oneIn(3) {
		s.returnLostNodes()
	}
	s.cluster.ReplaceDirs(2, s.cluster.EmptyDirs())
	s.cluster.ReplaceDirs(3, s.cluster.EmptyDirs())
	s.startNodes(2, 3)

	s.answered = nil // the index has the answers to some of them
	_, err = s.admin.ResumeTenant(s.ctx, s.clock.name)
	s.must(err)
	s.expectRefused(t)
	_, _, user := s.drawMember(t)
	s.eraseWith(t, user, s.now(), func(o client.EraseOptions) (client.Erased, error) {
		done, err := s.admin.EraseUser(s.ctx, t.name, user, o)
		s.expectRefused(t)
		s.confirm(len(s.inPhase(active)))
		for _, t := range s.inPhase(active, suspended) {
			t.recovered = true
			s.learnEpochs(t)
		}
		return done, err
	})
	for _, w := range s.watches {
		if slices.ContainsFunc(s.inPhase(active), func(t *tenant) bool { return t.client == w.client }) {
			_, err := s.poll(w, false)
			s.expect(err, gap)
		}
	}
	s.watches = nil
	s.afterBranch(crossing, t, s.say)
	s.continueInSuccessor()
	return true
}

// leaveIndexBehind changes members while node 1 gets the entries of all ranges but that of a tenant's index.
func (s *sequence) leaveIndexBehind(t *tenant) {
	start, end := keys.Index(proto.TenantID(t.id), []byte{byte(keys.Joined)}), keys.Plain(proto.TenantID(t.id), []byte{0})
	s.splitAt(t, start)
	s.splitAt(t, end)
	isIndex := func(r *vipkvpb.RangeInfo) bool { return bytes.Equal(r.Start, start) && bytes.Equal(r.End, end) }
	time.Sleep(reporting)
	ranges := s.ranges()
	if i := slices.IndexFunc(ranges, isIndex); i >= 0 {
		// No call may wait for the cut link: after about a second, node 3 relays all that node 1 has missed.
		s.logf("hand the system range and the streams to node 3: %v", s.handOver(t, slices.Concat(ranges[:1], ranges[i+1:]), 3))
		s.compare(t) // renews the client's routes
		s.logf("hand the index to node 2: %v", s.admin.TransferLeader(s.ctx, ranges[i].Id, s.storeOf(2)))
		s.cluster.Net.Cut(s.cluster.Addr(2), s.cluster.Addr(1))
		for range 6 {
			time.Sleep(2 * time.Millisecond) // as between steps
			s.setMembersIn(t)
		}
		s.compare(t) // settles their transactions
		// As their leader, node 1 has the entries of the streams. Node 2 cannot reach it, so the way leads through node 3.
		err := s.handOver(t, ranges[i+1:], 3, 1)
		if err == nil {
			time.Sleep(100 * time.Millisecond) // for its disk
			return
		}
		s.logf("node 1 must catch up: %v", err)
	}
	s.cluster.Net.HealAll()
	time.Sleep(history)
}

// handOver transfers the leadership of ranges to the nodes, one after the other. It skips the ranges after a tenant's end.
func (s *sequence) handOver(t *tenant, ranges []*vipkvpb.RangeInfo, nodes ...int) error {
	ctx, cancel := context.WithTimeout(s.ctx, 2*spread)
	defer cancel()
	_, end := keys.TenantSpan(proto.TenantID(t.id))
	for _, r := range filter(ranges, func(r *vipkvpb.RangeInfo) bool { return bytes.Compare(r.Start, end) < 0 }) {
		for _, n := range nodes {
			if err := s.admin.TransferLeader(ctx, r.Id, s.storeOf(n)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *sequence) storeOf(n int) uint64 {
	id, err := s.cluster.Dirs(n).Identity.Member()
	s.must(err)
	return uint64(id.Member.Store)
}

// returnLostNodes starts the lost nodes, sometimes behind a partition at first. They must stop serving, and be reported.
func (s *sequence) returnLostNodes() {
	apart := pick(s, 0, meeting)
	s.logf("the lost nodes return, cut off for %v", apart)
	s.cluster.Isolate(1, true)
	s.cluster.Launch(2, false)
	s.cluster.Launch(3, false)
	time.Sleep(apart)
	s.cluster.Net.HealAll()
	time.Sleep(2 * meeting)
	for n := 2; n <= 3; n++ {
		equal(s, fmt.Sprintf("whether the lost node %d has stopped serving", n), s.superseded(n), true)
	}
	warnings := fmt.Sprint(s.status(s.cluster).Warnings)
	equal(s, "the stopped nodes in "+warnings, strings.Count(warnings, "has stopped serving"), 2)
	s.must(s.cluster.Stop(2))
	s.must(s.cluster.Stop(3))
}

// confirm ends the suspension after a disaster, which must concern the given number of tenants.
func (s *sequence) confirm(tenants int) {
	done, err := s.admin.ConfirmRecovery(s.ctx)
	s.must(err)
	equal(s, fmt.Sprint("the number of resumed tenants in ", done), len(done.Resumed), tenants)
	time.Sleep(spread)
}

// continueInSuccessor checks a cluster that has taken the place of the sequence's, and hands it the backup jobs.
func (s *sequence) continueInSuccessor() {
	clear(s.consumers) // they get Gap
	s.listTenants()
	s.readAll()
	s.checkAccess()
	for _, t := range s.inPhase(active) {
		for _, user := range users() {
			s.judgeInbox(t, user, client.InboxOptions{})
		}
	}
	if all := s.destinations[0]; len(all.windows[s.clock]) > 0 { // restored tenants have no backups yet
		if _, err := s.job(all).Run(s.ctx, false); !is[*backup.InheritedError](err) {
			s.failf("the inherited job has not waited for the operator, but ended with %v", err)
		}
	}
	for _, d := range s.destinations {
		clear(d.held)
		d.takesOver = true
	}
	s.backUpTo(s.destinations[0])
}
