package lifecycle

import (
	"fmt"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto/lineage"
)

// This file has the cluster of a second site, into which all tenants are restored: in a drill, or after the loss of the
// first cluster.

// site is the second cluster. Between its steps it is stopped, and has the tenants of the last drill.
type site struct {
	*bubble.Cluster
	rootKeys int // the number of retired root keys when it was made; it does not start after another rotation
}

// backUpAll makes a run of all tenants, and returns its timestamp.
func (s *sequence) backUpAll() uint64 {
	s.backUpTo(s.destinations[0])
	windows := s.destinations[0].windows[s.clock]
	return windows[len(windows)-1].last
}

// restoreAll does what vipkv restore --all does at the second site.
func (s *sequence) restoreAll(o restore.Options, keepCredentials bool) ([]restore.Outcome, error) {
	root, err := s.wire.open(s.ctx, s.spare.Cluster)
	s.must(err)
	defer root.Close()
	b := restore.Backup{Archive: s.destinations[0].archive, Admin: root.Admin(), Keys: s.loadKeyfile(s.keyfiles.all)}
	plan, err := restore.PlanAll(s.ctx, b, restore.AllOptions{Options: o})
	if err != nil {
		return nil, err
	}
	if keepCredentials {
		plan.Target.Keep, err = restore.KeepCredentials(s.ctx, b, plan.Catalog)
		s.must(err)
	}
	outcomes, err := plan.Run(s.ctx, nil)
	if err == nil && keepCredentials {
		var kept restore.Kept
		kept, err = plan.Target.Keep.Finish(s.ctx)
		s.noteEndedCAs(kept.Warnings)
	}
	return outcomes, err
}

// fillSecondSite restores the backup of a timestamp, which is the newest, into a new second cluster. If there is one from
// a drill, the operator first tries that, and must not get the drill's data.
func (s *sequence) fillSecondSite(at uint64, keepCredentials bool) {
	if s.spare != nil && s.spare.rootKeys == len(s.keyfiles.retired) {
		s.logf("restore into the cluster of the last drill")
		s.must(s.spare.Start(1))
		s.must(s.spare.WaitHealthy(s.ctx, 1))
		outcomes, err := s.restoreAll(restore.Options{}, false)
		refused := func(o restore.Outcome) bool { return o.Name == s.clock.name && is[*restore.EarlierAttemptError](o.Err) }
		if !is[*restore.EarlierAttemptError](err) && !slices.ContainsFunc(outcomes, refused) {
			s.failf("the restore was not refused for the earlier attempt: %v, %v", err, outcomes)
		}
	}
	s.closeSecondSite()
	c, err := s.cluster.NewNeighbor()
	s.must(err)
	s.spare = &site{c, len(s.keyfiles.retired)}
	_, err = c.Add()
	s.must(err)
	s.must(c.WaitHealthy(s.ctx, 1))
	s.admitMoment(c, at)
	s.logf("restore all tenants at %d, with credentials: %t", at, keepCredentials)
	outcomes, err := s.restoreAll(restore.Options{}, keepCredentials)
	s.must(err)
	if s.judgeAmbiguity(outcomes) {
		cluster, err := s.destinations[0].archive.NewestCluster(s.ctx)
		s.must(err)
		s.logf("restore again, with the cluster %s", cluster)
		outcomes, err = s.restoreAll(restore.Options{Cluster: cluster}, keepCredentials)
		s.must(err)
	}
	var got, want []string
	for _, o := range outcomes {
		s.must(o.Err)
		got = append(got, fmt.Sprint(o.Name, " at ", o.Tenant.Origin.At))
	}
	for _, t := range append(s.inPhase(active, suspended), s.clock) {
		want = append(want, fmt.Sprint(t.name, " at ", at))
	}
	slices.Sort(want)
	equalLists(s, "the restored tenants", got, want)
}

// judgeAmbiguity checks that a restore has refused exactly the ambiguous tenants as such, and reports whether there are any.
func (s *sequence) judgeAmbiguity(outcomes []restore.Outcome) (refused bool) {
	for _, t := range s.inPhase(active, suspended) {
		got := slices.ContainsFunc(outcomes, func(o restore.Outcome) bool { return o.Name == t.name && is[*restore.AmbiguousError](o.Err) })
		equal(s, fmt.Sprintf("whether %v is refused as ambiguous", t), got, s.destinations[0].ambiguous(t))
		refused = refused || got
	}
	return refused
}

func (s *sequence) closeSecondSite() {
	if c := s.spare; c != nil {
		s.spare = nil
		s.must(c.Close())
	}
}

func backupOf(t *tenant, at uint64) original {
	return original{t, at, func(recordID) bool { return false }, nil}
}

// rehearseLoss restores all tenants at the second site, while the first goes on serving.
func (s *sequence) rehearseLoss() bool {
	at := s.backUpAll()
	s.fillSecondSite(at, false)
	s.judgeLineage(s.spare.Cluster, lineage.Restore, s.status(s.cluster).ClusterId)
	admin, err := s.spare.Admin(s.ctx)
	s.must(err)
	for _, t := range s.inPhase(active, suspended) {
		s.judgeTenantAt(admin, t.name, backupOf(t, at))
	}
	s.must(s.spare.Stop(1))
	return s.readAll()
}

// loseCluster loses all nodes a few changes after a backup. The sequence continues at the second site, where the
// customers' credentials must work unchanged.
func (s *sequence) loseCluster() bool {
	s.oldCAs++
	at, old, nodes := s.backUpAll(), s.status(s.cluster).ClusterId, []int{1, 2, 3}[:s.cluster.Len()]
	for range 3 {
		time.Sleep(2 * time.Millisecond) // as between steps
		pick(s, s.put, s.setMembers, s.send)()
	}
	careful := s.drawActive()
	leaked := s.drawPass(careful)
	s.revoke(careful, leaked)
	crossing := s.beforeBranch(careful, s.say)
	lostAt := s.now()
	s.cluster.PowerLoss(nodes...)
	time.Sleep(time.Until(time.UnixMilli(millis(lostAt) + 1))) // timestamps run ahead after a restart
	s.fillSecondSite(at, true)

	s.closeCluster()
	s.cluster, s.spare, s.losses = s.spare.Cluster, nil, s.losses+1
	for range nodes[1:] {
		s.cluster.AddStopped(s.cluster.EmptyDirs())
	}
	s.startNodes(nodes[1:]...)
	s.connect()
	s.judgeLineage(s.cluster, lineage.Restore, old)
	s.revoke(careful, leaked)
	for _, p := range s.passes[careful.client] {
		s.tryPass(&tenant{state: state{name: careful.name, phase: suspended}}, p)
	}
	s.confirm(len(s.inPhase(active)) + 1)
	s.answered, s.messages = nil, nil // a copy does not recognise retries
	for _, t := range append([]*tenant{s.clock}, s.inPhase(active, suspended)...) {
		s.adoptMoved(t, at, lostAt)
	}
	s.continueInSuccessor()
	s.afterBranch(crossing, careful.successors[len(careful.successors)-1].by, s.say)
	return true
}

// adoptMoved judges the tenant that continues t at the second site, and gives it t's programs.
func (s *sequence) adoptMoved(t *tenant, at, lostAt uint64) {
	made, err := s.admin.GetTenant(s.ctx, t.name)
	s.must(err)
	if equal(s, fmt.Sprint("the phase of the restored ", t), made.Phase, t.phase); t.phase == suspended {
		_, err = s.admin.ResumeTenant(s.ctx, t.name)
		s.must(err)
	}
	t.phase, t.lost = deleted, true
	t.settle(lostAt)
	if t == s.clock {
		created, err := s.admin.CreateCredential(s.ctx, client.Owner{Tenant: t.name}, "")
		s.must(err)
		s.clock = s.adopt(made, created.Credential, newState())
		return
	}
	next := s.adoptCopy(t.name, backupOf(t, at))
	next.keep, next.quota, next.role, next.imported = t.keep, t.quota, t.role, t.imported
	next.movedFrom = t
	next.past[0].state = next.clone()
	t.successors = append(t.successors, succession{next, lostAt})
	s.passes[next.client] = s.passes[t.client]
	for _, w := range filter(s.watches, func(w *watch) bool { return w.client == t.client }) {
		w.client = next.client
	}
	for _, d := range filter(s.online, func(d *onlineDevice) bool { return d.client == t.client }) {
		d.client = next.client
	}
	for _, d := range filter(s.devices, func(d *device) bool { return d.client == t.client }) {
		d.client = next.client
	}
}
