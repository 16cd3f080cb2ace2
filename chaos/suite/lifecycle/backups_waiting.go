package lifecycle

import (
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/proto"
)

// This file has the runs that wait for a full backup, because their tenant has no chain that goes on.

// awaitedFullBackup ends a tenant's chain by a replacement or a gap, and then makes long full backups.
func (s *sequence) awaitedFullBackup() bool {
	t, d := s.drawActive(), pick(s, s.destinations...)
	s.makeRoom(t)
	if !d.includes(t) || slices.ContainsFunc(d.tenants, func(name string) bool { return s.named(name) == nil }) {
		d = s.destinations[0]
	}
	s.say(t)
	s.backUpTo(d)
	if s.oneIn(3) {
		for _, held := range filter(s.destinations, func(d *destination) bool { return len(d.held) > 0 }) {
			s.release(held)
		}
		s.say(t)
		time.Sleep(history + history/5)
	} else {
		from, _ := s.fromCluster(t, 0)
		successor := s.fill(from)
		from.Close()
		s.replaceTenant(t, successor)
		t = successor
	}
	_, awaited := s.runBesideFulls(d, t)
	return awaited
}

// checkNewestWaiting requires that no other tenant's backup passes for the newest one of a tenant whose runs wait.
func (s *sequence) checkNewestWaiting(d *destination) {
	for t := range d.waiting {
		if found, _, err := s.catalog(d).Find(s.ctx, t.name, 0); !is[*archive.NotFoundError](err) {
			s.must(err)
			equal(s, "the tenant of the newest backup of "+t.name, s.withDomain(found.Domain), t)
		}
	}
}

// openBackup opens a moment as an operator does who accepts missing erasures when asked. The restore must ask while later runs
// of the tenant's line wait for a full backup, and may ask only for a reason.
func (s *sequence) openBackup(d *destination, b restore.Backup, stored *archive.Tenant, chain archive.Chain, at uint64) (*restore.Source, error) {
	t, moment := s.withDomain(stored.Domain), proto.Timestamp(at)
	waits := func(u *tenant) bool { return d.waiting[u].last > at }
	hasGap := func(u *archive.Summary) bool {
		w := u.Windows()
		if len(w) == 1 && w[0].First > moment { // a successor, whose first backup may be later than the history
			loaded, err := stored.Catalog.Load(s.ctx, u)
			s.must(err)
			first := loaded.Chains[0][0]
			return first.ReadUntil().Physical()-min(first.Since, moment).Physical() >= history.Milliseconds()
		}
		return len(w) > 1 && w[len(w)-1].First > moment
	}
	opened, err := restore.FromBackup(s.ctx, b, stored, chain, moment)
	switch {
	case is[*restore.MissingErasuresError](err):
		s.logf("refused: %v", err)
		if !waits(t) && !slices.ContainsFunc(stored.Catalog.Successors(stored.Summary, moment), func(next *archive.Summary) bool {
			loaded, err := stored.Catalog.Load(s.ctx, next)
			s.must(err)
			return waits(s.withDomain(next.Domain)) || loaded.PrunedAfter(moment)
		}) {
			s.failf("the restore is refused, although no later run waits or is pruned: %v", err)
		}
	case err != nil || b.SkipLaterRuns:
		return opened, err
	case slices.ContainsFunc(d.knownLine(t, at), waits) && t.at(at).hasRecords():
		s.failf("%v is restored to %d without consent, although later runs wait for a full backup", t, at)
	case slices.ContainsFunc(opened.Warnings, func(w string) bool { return strings.Contains(w, "have a gap") }):
		opened.Close() // it may ask once it has read the later runs
	case slices.ContainsFunc(append(stored.Catalog.Successors(stored.Summary, moment), stored.Summary), hasGap):
		err := opened.Copy(s.ctx, restore.NewDigest())
		if !is[*restore.MissingErasuresError](err) {
			return opened, err
		}
		s.logf("refused: %v", err)
		opened.Close()
	default:
		return opened, nil
	}
	b.AllowMissingErasures = true
	return restore.FromBackup(s.ctx, b, stored, chain, moment)
}

func (st state) hasRecords() bool {
	return slices.ContainsFunc(st.streamNames(), func(name string) bool { return len(st.streams[name].readable()) > 0 })
}
