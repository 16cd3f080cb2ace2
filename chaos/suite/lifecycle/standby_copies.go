package lifecycle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/sites"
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

// eraseAfterPromotion erases the members of a promoted tenant, and waits until the clone with its lost writes has no trace of them.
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
