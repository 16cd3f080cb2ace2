package lifecycle

import (
	"bytes"
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/kv/operate/export"
	"github.com/vipkv/vipkv/proto"
)

// checkBackups is checkWindows for one destination.
func (s *sequence) checkBackups() bool {
	d := s.drawFilled()
	if d != nil {
		s.checkWindows(d)
	}
	return d != nil
}

// checkAllBackups makes a last run to each destination, and checks them.
func (s *sequence) checkAllBackups() bool {
	for _, d := range s.destinations {
		if s.backUpTo(d); len(d.windows) > 0 {
			s.checkWindows(d)
		}
	}
	return true
}

// checkWindows reads each window that a destination lists, at both ends and at sampled moments. It merges the runs as
// a restore does, but fills no tenant.
func (s *sequence) checkWindows(d *destination) {
	listed := s.listed(d)
	for _, t := range s.inPhase(active, suspended, deleted) {
		for _, w := range listed[t] {
			moments := []uint64{w.first, w.last, s.drawIn(w), s.drawIn(w)}
			slices.Sort(moments)
			for _, at := range slices.Compact(moments) {
				from := s.fromBackup(d, t, at)
				s.judgeSource(from)
				from.Close()
			}
		}
	}
	s.checkNewestWaiting(d)
}

// streamGaps returns the moments of a window just before a deleted stream was made again. A drawn moment seldom lies there.
func (s *sequence) streamGaps(t *tenant, w window) (moments []uint64) {
	for i := 1; i < len(t.past); i++ {
		before := t.past[i].from - 1
		for name, st := range t.past[i-1].streams {
			if st.deletedAt != 0 && t.past[i].streams[name].deletedAt == 0 && w.has(before) && slices.Contains(s.marks, before) {
				moments = append(moments, before)
			}
		}
	}
	return moments
}

// drawIn draws a moment of a window at which the model knows the state.
func (s *sequence) drawIn(w window) uint64 { return cmp.Or(pick(s, s.marksIn(w)...), w.last) }

// fromBackup opens a tenant's backup at a moment, by its name at that moment or by its domain.
func (s *sequence) fromBackup(d *destination, t *tenant, at uint64) source {
	name := pick(s, t.at(at).name, t.domainText())
	b, keys := restore.Backup{Archive: d.archive, Admin: s.admin}, s.drawKeyfile(d, t)
	if keys != "" {
		b.Keys = s.loadKeyfile(keys)
	}
	// The redactions of a forgotten successor are unknown, and the operator must accept that.
	b.SkipLaterRuns = slices.ContainsFunc(t.line(at, func(succession) bool { return true }), func(u *tenant) bool { return d.forgotten[u] })
	s.logf("read %v from %s at %d as %q with the keyfile %q", t, d.name, at, name, filepath.Base(keys))
	stored, chain, err := s.catalogFor(d, name, at).Find(s.ctx, name, proto.Timestamp(at))
	s.must(err)
	equal(s, "the tenant that is found", s.withDomain(stored.Domain), t)
	opened, err := s.openBackup(d, b, stored, chain, at)
	promised := slices.ContainsFunc(d.windows[t], func(w window) bool { return w.has(at) })
	pruned := !promised && stored.PrunedAfter(proto.Timestamp(at)) // the run stays for other tenants
	if is[*restore.LaterRunError](err) && (pruned || d.forgotHeir(t, at, s.tenants)) {
		s.logf("refused: %v", err)
		b.SkipLaterRuns = true
		opened, err = restore.FromBackup(s.ctx, b, stored, chain, proto.Timestamp(at))
	}
	s.must(err)
	var erased []erasure
	if !b.SkipLaterRuns {
		erased = d.knownErasures(d.knownLine(t, at), at)
	}
	return source{opened, original{t, at, func(id recordID) bool { return !b.SkipLaterRuns && d.knowsRedacted(t, at, id) }, erased}}
}

// drawKeyfile draws one of the keyfiles that must open a tenant's backups. The cluster opens what the file does not, and
// with the empty path all of it. After a rotation of the root key, the old keyfile opens the older runs. So does the
// new one, once a run has stored the tenant's data keys under it.
func (s *sequence) drawKeyfile(d *destination, t *tenant) string {
	retired, paths := s.keyfiles.retired, []string{s.keyfiles.all}
	if len(retired) == 0 {
		return pick(s, s.keyfiles.all, "")
	}
	if len(retired) == 1 {
		paths = append(paths, retired[0].path)
	}
	if w := d.windows[t]; len(w) > 0 && w[len(w)-1].last > retired[len(retired)-1].until && !t.rotated && len(t.successors) == 0 {
		paths = append(paths, "")
	}
	return pick(s, paths...)
}

// fromCluster opens a tenant of the cluster at a moment, or now if that is 0. ok is false if its history is too short.
func (s *sequence) fromCluster(t *tenant, at uint64) (_ source, ok bool) {
	s.logf("read %v at %d", t, at)
	opened, err := restore.FromCluster(s.ctx, s.admin, t.name, at)
	if at != 0 && !s.expectAt(t, at, err) {
		return source{}, false
	}
	s.must(err)
	return source{opened, original{t, opened.Origin.At, func(id recordID) bool { return t.redactions[id] != 0 }, t.erasures}}, true
}

// drawKept draws 0 for the present, or a moment that stays within a tenant's history for some time.
func (s *sequence) drawKept(t *tenant) uint64 {
	return pick(s, 0, pick(s, s.marksIn(s.kept(t))...))
}

// kept returns the moments that stay within a tenant's history for some time.
func (s *sequence) kept(t *tenant) window {
	now := s.now()
	return window{max(t.past[0].from, t.keptFrom(minus(now, -spread))), now}
}

// digest reads a tenant of the cluster as vipkv tenant digest does. It then reads each tenant at its streamGaps.
func (s *sequence) digest() bool {
	t := pick(s, s.inPhase(active, suspended)...)
	ok := s.digestAt(t, s.drawKept(t))
	for _, t := range s.inPhase(active, suspended) {
		for _, at := range s.streamGaps(t, s.kept(t)) {
			s.digestAt(t, at)
		}
	}
	return ok
}

func (s *sequence) digestAt(t *tenant, at uint64) bool {
	from, ok := s.fromCluster(t, at)
	if ok {
		defer from.Close()
		s.judgeSource(from)
	}
	return ok
}

func (s *sequence) clone() bool {
	t := s.drawActive()
	s.makeRoom(t)
	from, ok := s.fromCluster(t, s.drawKept(t))
	if ok {
		defer from.Close()
		s.fill(from)
	}
	return ok
}

// restore makes a tenant from an end of a window or from a moment within it. As in the manual, half of the copies
// then replace the tenant that serves their customer, and sometimes the former data is deleted and forgotten.
func (s *sequence) restore() bool {
	d := s.drawFilled()
	if d == nil {
		return false
	}
	stored := filter(s.inPhase(active, suspended, deleted), func(t *tenant) bool { return len(d.windows[t]) > 0 })
	t := pick(s, stored...)
	if a := s.named("a"); slices.Contains(stored, a) && s.oneIn(2) {
		t = a
	}
	if t == nil {
		return false
	}
	s.makeRoom(t)
	w := pick(s, d.windows[t]...)
	from := s.fromBackup(d, t, pick(s, s.drawIn(w), s.drawIn(w), w.last))
	defer from.Close()
	made := s.fill(from)
	if serving := s.named(t.at(from.at).name); serving != nil && s.oneIn(2) {
		if s.oneIn(2) {
			s.backUpTo(d) // the regular job runs during the inspection
		}
		if s.replaceTenant(serving, made); s.oneIn(4) {
			s.drop(serving)
			s.forgetTenant(d, serving)
		}
	}
	return true
}

// fill makes a new tenant from a source, sometimes after an attempt that was interrupted.
func (s *sequence) fill(from source) *tenant {
	to := restore.Target{Name: s.unique("copy")}
	if s.oneIn(4) {
		to.Pool = load.NewPool(s.ctx, s.admin, load.Config{SpanBytes: 1 << 10}) // so that even this tenant gets several ranges
		ctx, cancel := context.WithTimeout(s.ctx, s.between(0, 10*time.Millisecond))
		_, err := from.Into(ctx, s.admin, to)
		cancel()
		s.logf("an attempt ended with %v", err)
	}
	result, err := from.Into(s.ctx, s.admin, to)
	s.must(err)
	if to.Pool != nil && !s.result.Tables {
		metrics, err := s.cluster.Metrics(s.ctx)
		s.must(err)
		s.result.Tables = metrics["vipkv_raftstore_tables_ingested_total"] > 0
	}
	t := s.adoptCopy(to.Name, from.original)
	t.source, t.sourceAt, t.imported = from.tenant, from.at, from.tenant.imported
	use, err := s.admin.GetQuota(s.ctx, t.name)
	s.must(err)
	t.keep, t.quota = time.Duration(result.Tenant.KeepMs)*time.Millisecond, use.Quota.GetStorageBytes()
	t.past[0].keep, t.past[0].quota = t.keep, t.quota
	equal(s, "the default retention of the copy", t.keep, from.tenant.at(from.at).keep)
	if !slices.ContainsFunc(from.tenant.past, func(e period) bool { return e.quota == t.quota }) {
		s.failf("the copy has the quota %d, which %v never had", t.quota, from.tenant)
	}
	t.role = s.readRole(t)
	if t.past[0].role = t.role; !slices.ContainsFunc(from.tenant.past, func(e period) bool { return e.role == t.role }) {
		s.failf("the copy has a role for %q, which %v never had", t.role, from.tenant)
	}
	return t
}

// exportAndImport writes a tenant to a file, and makes a new tenant from that.
func (s *sequence) exportAndImport() bool {
	t := s.drawActive()
	s.makeRoom(t)
	s.logf("%v", t)
	var file bytes.Buffer
	_, err := export.Tenant(s.ctx, t.client, &file)
	s.must(err)
	r, err := export.NewReader(&file)
	s.must(err)
	name := s.unique("import")
	_, _, err = r.Import(s.ctx, s.admin, name, "")
	s.must(err)
	s.adoptCopy(name, original{t, r.Header.At, func(recordID) bool { return false }, nil}).imported = true
	return true
}

// adoptCopy judges a new tenant against its original, and adds it to the model.
func (s *sequence) adoptCopy(name string, of original) *tenant {
	made, err := s.admin.GetTenant(s.ctx, name)
	s.must(err)
	created, err := s.admin.CreateCredential(s.ctx, client.Owner{Tenant: name}, "")
	s.must(err)
	got, readAt := s.dump(s.root.WithCredential(created.Credential))
	s.judgeCopy(got, readAt, of)
	t := s.adopt(made, created.Credential, got)
	t.copyOf = of
	s.logf("%v has the data of %v at %d", t, of.tenant, of.at)
	for _, user := range users() {
		s.judgeInbox(t, user, client.InboxOptions{LastRecords: true})
	}
	return t
}
