package lifecycle

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/vipkv/vipkv/chaos/bubble"
	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the backups, drills and lost writes of paired tenants.

// backUpStandby runs the jobs of a site that serves no tenant. They store nothing, and keep the promises of the other site's.
func (s *sequence) backUpStandby(standby *client.Admin) {
	serving := s.admin
	defer func() { s.admin = serving }()
	s.admin = standby
	for _, d := range filter(s.destinations, func(d *destination) bool { return slices.ContainsFunc(s.tenants, d.includes) }) {
		s.logf("the standby runs the job %s", d.name)
		result, err := s.job(d).Run(s.ctx, false)
		missing := filter(d.tenants, func(name string) bool { return s.named(name) == nil })
		if len(missing) == 0 {
			s.must(err)
		}
		equal(s, "the failures of the standby's run", len(result.Failed), len(missing))
		equal(s, "whether the standby has stored a run", result.Manifest != nil, false)
	}
}

// backUpBothSites runs all jobs, those of the standby last. The windows continue, whichever site has made the run before.
func (s *sequence) backUpBothSites(standby *client.Admin) {
	for _, d := range s.destinations {
		s.backUpTo(d)
		s.listed(d)
	}
	s.backUpStandby(standby)
}

// drill clones a tenant on its standby while the primary writes.
func (s *sequence) drill(standby *client.Admin) {
	t, name := s.drawActive(), s.unique("drill")
	s.logf("clone %v on the standby", t)
	time.Sleep(reporting)
	var at uint64
	s.whileWriting(t, 50*time.Millisecond, func() {
		time.Sleep(time.Second)
		from, err := restore.FromCluster(s.ctx, standby, t.name, 0)
		s.must(err)
		defer from.Close()
		_, err = from.Into(s.ctx, standby, restore.Target{Name: name})
		s.must(err)
		at = from.Origin.At
	})
	s.judgeTenantAt(standby, name, backupOf(t, at))
	_, err := standby.DeleteTenant(s.ctx, name)
	s.must(err)
}

// judgeLostWrites checks that the list of a superseded tenant has exactly the keys and records from after the standby's position.
func (s *sequence) judgeLostWrites(t *tenant) {
	losses, err := sites.Losses(s.ctx, s.admin, t.name)
	s.must(err)
	equal(s, "the number of losses", len(losses), 1)
	got, want := map[string]bool{}, map[string]bool{}
	_, err = losses[0].Each(s.ctx, s.admin, func(c *vipkvpb.Change) error {
		if c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_PUT || c.Record != nil {
			got[fmt.Sprint(string(c.Key), " ", c.Record.GetSeq())] = true
		}
		return nil
	})
	s.must(err)
	for key, i := range t.keys {
		if i.version > losses[0].After {
			want[key+" 0"] = true
		}
	}
	for name, st := range t.streams {
		for _, r := range filter(st.records, func(r record) bool { return r.version > losses[0].After }) {
			want[fmt.Sprint(name, " ", r.seq)] = true
		}
	}
	equalLists(s, "the lost writes", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
}

// eraseAfterPromotion erases the users of the clone with the lost writes in the promoted tenant, which may not know them. It waits
// until the clone has no trace of them.
func (s *sequence) eraseAfterPromotion(t *tenant, primary *client.Admin) {
	traces := func(admin *client.Admin, name string) (members, all map[string]bool) {
		members, all = map[string]bool{}, map[string]bool{}
		s.must(restore.EachChange(s.ctx, admin, name, 0, func(c *vipkvpb.Change) error {
			if c.Kind == vipkvpb.ChangeKind_CHANGE_KIND_MEMBER && !c.Removed {
				members[c.Member.User], all[c.Member.User] = true, true
			}
			all[c.Record.GetSender()] = true
			return nil
		}))
		return members, all
	}
	members, _ := traces(primary, t.name)
	lostMembers, _ := traces(s.admin, t.name+"-lost")
	maps.Copy(members, lostMembers)
	erased := slices.Sorted(maps.Keys(members))
	s.logf("erase %q in the promoted %v", erased, t)
	for _, user := range erased {
		_, err := primary.EraseUser(s.ctx, t.name, user, client.EraseOptions{})
		s.must(err)
	}
	s.await(patience, "the erasures in the clone", func() error {
		time.Sleep(time.Second)
		_, left := traces(s.admin, t.name+"-lost")
		return unless(!slices.ContainsFunc(erased, func(user string) bool { return left[user] }), left)
	})
}

// backUpAcrossPromotion backs a tenant up at east. The result backs it up at the promoted west, and judges the restores to the
// last common moment and to the present.
func (s *sequence) backUpAcrossPromotion(t *tenant, west *client.Admin) func(lostAfter uint64) {
	name := "promoted-" + t.name
	objects, err := store.Open(s.ctx, "dir:"+filepath.Join(s.cfg.Dir, name), store.Options{})
	s.must(err)
	d := &destination{name: name, archive: archive.New(objects)}
	run := func(site *client.Admin) {
		result, err := backup.NewJob(backup.Config{Admin: site, Archive: d.archive, Name: name, Tenants: []string{t.name},
			FullAfter: 4, Hold: time.Hour}).Run(s.ctx, false)
		s.must(err)
		equal(s, "the number of gaps", len(result.Gaps), 0)
		s.must(site.ReleaseBackup(s.ctx, &vipkvpb.ReleaseBackupRequest{Job: name}))
	}
	run(s.admin)
	return func(lostAfter uint64) {
		s.logf("back the promoted %v up", t)
		run(west)
		for _, at := range []proto.Timestamp{proto.Timestamp(lostAfter), 0} {
			from, err := restore.Open(s.ctx, restore.Backup{Archive: d.archive, Admin: west}, s.catalog(d), t.name, name, restore.Options{At: at})
			s.must(err)
			got := sink{newState()}
			s.must(from.Copy(s.ctx, got))
			from.Close()
			s.judgeCopy(got.state, from.Origin.At, backupOf(t, lostAfter))
		}
	}
}

// shredOverCutLink shreds a tenant that west serves, and waits until east has lost its standby and its clone.
func (s *sequence) shredOverCutLink(t *tenant, cluster *bubble.Cluster, west *client.Admin) {
	s.logf("shred %v while the link is cut", t)
	s.awaitGoal(s.admin, []string{t.name}, sites.Following)
	s.cutFrom(cluster)
	_, err := west.RemoveStandby(s.ctx, &vipkvpb.RemoveStandbyRequest{Tenants: &vipkvpb.TenantChoice{Name: t.name}, Force: true})
	s.must(err)
	_, err = west.ShredTenant(s.ctx, t.name, 0)
	s.must(err)
	s.cluster.Net.HealAll()
	s.await(patience, "the end of the copies", func() error {
		tenants, err := s.admin.ListTenants(s.ctx)
		s.must(err)
		left := filter(tenants, func(c *vipkvpb.Tenant) bool {
			return (c.Name == t.name || c.Name == t.name+"-lost") && c.Phase != vipkvpb.TenantPhase_TENANT_PHASE_DELETING
		})
		return unless(len(left) == 0, left)
	})
}
