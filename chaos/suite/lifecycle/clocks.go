package lifecycle

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/rpcerr"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// bootWithWrongClocks starts all nodes with clocks that are ahead, and corrects them. Tokens must then work, and a new cluster
// must restore the backups. The cluster's time keeps a lead for hours, so this belongs to the finale.
func (s *sequence) bootWithWrongClocks() bool {
	s.grantAccess()
	nodes, ahead := []int{1, 2, 3}[:s.cluster.Len()], pick(s, 20*time.Minute, 8*time.Hour)
	s.logf("%v ahead", ahead)
	owner := s.inPhase(active)[0]
	brief := s.briefPass(owner, 15*time.Minute) // expired by the wrong clocks
	sent := s.sendDated(owner)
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
	s.lead = true
	equal(s, "whether the status shows the lead", s.status(s.cluster).LeadMs > (ahead-time.Minute).Milliseconds(), true)
	s.expectTooOld(sent)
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

// dateID gives two of three client ids the present time of a correct clock. It does not draw.
func (s *sequence) dateID(r *client.Record) {
	if r.ClientID != "" && s.serial%3 != 0 {
		r.ClientIDTime = time.Now()
	}
}

// sendDated appends a record with a dated client id.
func (s *sequence) sendDated(t *tenant) message {
	a := client.Append{Stream: s.drawStream(), Records: []client.Record{{ClientID: s.unique("id"), ClientIDTime: time.Now()}}}
	tx, m := client.Transaction{Appends: []client.Append{a}}, message{tenant: t, append: a}
	ok := s.write(t, tx, func() (w client.Written, err error) {
		if w, err = t.client.Commit(s.ctx, tx); err == nil {
			m.got = w.Appended[0]
		}
		return w, err
	})
	equal(s, "whether a dated client id is accepted", ok, true)
	return m
}

// expectTooOld repeats a message from before a jump of the time. Its stream has forgotten the client id, and must refuse it.
func (s *sequence) expectTooOld(m message) {
	s.compare(m.tenant) // reconnects, so that the append is not in doubt
	_, err := m.tenant.client.Append(s.ctx, m.append.Stream, m.append.Records, client.AppendOptions{})
	if !is[*rpcerr.RequestOutsideWindowError](err) {
		s.failf("a dated client id from before the jump gets %v", err)
	}
}

func (s *sequence) workUnderLead() bool {
	s.repeatDated(s.sendDated(s.drawActive()))
	s.work(s.batchAppend, s.sendAgain, s.annotate, s.countExpiring, s.seek, s.setBarrier, s.backUp)
	return s.readAll()
}

// repeatDated requires that a stream recognises a message.
func (s *sequence) repeatDated(m message) {
	got, err := m.tenant.client.Append(s.ctx, m.append.Stream, m.append.Records, client.AppendOptions{})
	s.must(err)
	equal(s, "the number and flag of the duplicate", fmt.Sprint(got.FirstSeq, got.Duplicate), fmt.Sprint(m.got.FirstSeq, true))
}

func (s *sequence) cloneUnderLead() bool {
	defer time.Sleep(2 * time.Second) // a copy refuses the ids that may be from before its creation
	return s.clone()
}

// switchUnderLead is left out of most sequences, because a switch is costly.
func (s *sequence) switchUnderLead() bool { return s.cfg.Seed%4 == 2 && s.switchSites() }

// refuseUnderLead checks that a standby without the lead refuses a clone and a switch, and names the remedies.
func (s *sequence) refuseUnderLead(standby *client.Admin) {
	_, err1 := restore.FromCluster(s.ctx, standby, s.drawActive().name, 0)
	_, err2 := standby.SwitchStandby(s.ctx, &vipkvpb.SwitchStandbyRequest{Tenants: &vipkvpb.TenantChoice{All: true}})
	for remedy, err := range map[string]error{"--advance-to": err1, "--advance-clock": err2} {
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), remedy) {
			s.failf("a standby without the lead answers %v, want a refusal that names %s", err, remedy)
		}
	}
}
