package lifecycle

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/vipkv/vipkv/kv/activity/report"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/node"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the rows of service reports that outlive their nodes: those that a pool parks, and the days in backups. Both steps
// are costly, and leave a cluster that the model cannot go on with. So a sequence has at most one, at its very end.

const pool = "vip"

// labelPool is bubble.Options.Amend. It puts the nodes that crashPool adds into a pool.
func (s *sequence) labelPool(n int, cfg *node.Config) {
	if s.pooled && n > s.result.Nodes {
		cfg.Locality = map[string]string{"pool": pool}
	}
}

// crashPool lets a tenant write in a pool while the shared nodes, which store the reports, are down. Then the pool loses its
// power too. The report must still have the writes, except for the last few seconds.
func (s *sequence) crashPool() bool {
	const puts, lostMax = 40, 7
	if s.cfg.Seed%12 != 6 {
		return false
	}
	t := s.drawActive()
	s.moveToPool(t)
	served := func() uint64 {
		r, err := s.admin.TenantReport(s.ctx, t.name, nil)
		s.must(err)
		return r.Total.GetCalls().GetServed()
	}
	o := s.cluster.ClientOptions()
	created, err := s.admin.CreateCredential(s.ctx, client.Owner{Tenant: t.name}, "")
	s.must(err)
	o.Credential, o.Endpoints = created.Credential, o.Endpoints[3:]
	own, err := client.Open(s.ctx, o)
	s.must(err)
	defer own.Close()
	time.Sleep(time.Minute) // until all earlier calls are stored
	before := served()

	s.logf("%v writes without the shared nodes", t)
	s.cluster.PowerLoss(1, 2, 3)
	for range puts {
		key, value := keyName(s.rand.IntN(countersFrom)), s.drawValue()
		w, err := own.Put(s.ctx, []byte(key), value, client.PutOptions{})
		s.must(err)
		t.put(key, item{value: string(value), version: w.Version})
		s.settle(t, w.Version)
		time.Sleep(time.Second)
	}
	s.cluster.PowerLoss(4, 5, 6)
	s.startNodes(1, 2, 3, 4, 5, 6)
	s.await(patience, "the parked rows", func() error { return unless(served() >= before+puts-lostMax, served()-before) })
	if got := served() - before; got > puts {
		s.failf("the report has %d of %d puts", got, puts)
	}
	return s.readAll()
}

// moveToPool adds a pool of three nodes, and moves a tenant and the system range there.
func (s *sequence) moveToPool(t *tenant) {
	s.pooled = true
	for range 3 {
		_, err := s.cluster.Add()
		s.must(err)
	}
	s.must(s.cluster.WaitHealthy(s.ctx, s.cluster.Len()))
	policy := &vipkvpb.PlacementPolicy{Require: map[string]string{"pool": pool}, Exclusive: true}
	_, err1 := s.admin.PlaceTenant(s.ctx, t.name, policy)
	_, err2 := s.admin.PlaceSystemRange(s.ctx, policy)
	s.must(errors.Join(err1, err2))
	s.await(2*patience, "the move to the pool", func() error {
		own, err1 := s.admin.TenantPlacement(s.ctx, t.name)
		system, err2 := s.admin.SystemRangePlacement(s.ctx)
		s.must(errors.Join(err1, err2))
		return unless(own.RangesPlaced+system.RangesPlaced == own.Ranges+system.Ranges, fmt.Sprint(own, system))
	})
}

// restoreLateDay stops the cluster for days, so that a job stores the sequence's day before its reports are added up. The next run
// must take them nevertheless, and a new cluster must then report that day as the old one does.
func (s *sequence) restoreLateDay() bool {
	if s.cfg.Seed%6 != 4 {
		return false
	}
	began := time.UnixMilli(millis(s.now())).Truncate(24 * time.Hour)
	day := report.Between(began, began.Add(24*time.Hour))
	s.closeSecondSite()
	s.must(errors.Join(s.root.Close(), s.wire.close(), s.cluster.Stop(1)))
	time.Sleep(72 * time.Hour)
	s.startNodes(1)
	s.connect()

	objects, err := store.Open(s.ctx, "dir:"+filepath.Join(s.cfg.Dir, "reports"), store.Options{})
	s.must(err)
	to := archive.New(objects)
	for _, pause := range []time.Duration{0, 11 * time.Minute} {
		time.Sleep(pause)
		_, err := backup.NewJob(backup.Config{Admin: s.admin, Archive: to, Name: "reports", FullAfter: 4, Hold: time.Hour}).Run(s.ctx, false)
		s.must(err)
	}
	successor := s.restoreWithRecords(to)
	for _, t := range append(s.inPhase(active, suspended), s.clock) {
		want, err1 := s.admin.TenantReport(s.ctx, t.name, day)
		got, err2 := successor.TenantReport(s.ctx, t.name, day)
		s.must(errors.Join(err1, err2))
		s.logf("%v had the calls %v", t, want.Total.GetCalls())
		equal(s, fmt.Sprint("the calls in the restored report of ", t), got.Total.GetCalls().String(), want.Total.GetCalls().String())
		if t == s.clock && want.Total.GetCalls().GetServed() == 0 {
			s.failf("the day has none of the calls that took the sequence's timestamps")
		}
	}
	return true
}

// restoreWithRecords does what vipkv restore --all --keep-credentials does in a new cluster at the second site.
func (s *sequence) restoreWithRecords(from *archive.Archive) *client.Admin {
	c, err := s.cluster.NewNeighbor()
	s.must(err)
	s.spare = &site{c, len(s.keyfiles.retired)}
	_, err = c.Add()
	s.must(err)
	s.must(c.WaitHealthy(s.ctx, 1))
	admin, err := c.Admin(s.ctx)
	s.must(err)
	b := restore.Backup{Archive: from, Admin: admin}
	plan, err := restore.PlanAll(s.ctx, b, restore.AllOptions{})
	s.must(err)
	plan.Target.Keep, err = restore.KeepCredentials(s.ctx, b, plan.Catalog)
	s.must(err)
	outcomes, err := plan.Run(s.ctx, nil)
	s.must(err)
	for _, o := range outcomes {
		s.must(o.Err)
	}
	_, err = plan.Target.Keep.Finish(s.ctx)
	s.must(err)
	return admin
}
