package lifecycle

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore"
	"github.com/vipkv/vipkv/kv/backup/store"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// destination is a directory of backups, with the job that fills it.
type destination struct {
	promises
	name    string
	tenants []string // those that the job names; empty: all
	archive *archive.Archive
	// takesOver is true from a disaster until the job's next run.
	takesOver bool
	// detaches is true if the full backups of backUpTo outlast their run.
	detaches bool
}

// includes reports whether the job's next run stores a tenant.
func (d *destination) includes(t *tenant) bool {
	return t.phase != deleted && (d.tenants == nil || slices.Contains(d.tenants, t.name))
}

func (s *sequence) openDestinations() {
	s.destinations = []*destination{{name: "all"}, {name: "listed", tenants: []string{"a", "b"}}}
	for _, d := range s.destinations {
		st, err := store.Open(s.ctx, "dir:"+filepath.Join(s.cfg.Dir, d.name), store.Options{})
		s.must(err)
		d.archive, d.promises = archive.New(st), newPromises()
	}
}

func (s *sequence) drawDestination() *destination {
	return pick(s, s.destinations[0], s.destinations[0], s.destinations[0], s.destinations[1])
}

// drawFilled draws a destination that promises something, or nil.
func (s *sequence) drawFilled() *destination {
	if d := s.drawDestination(); len(d.windows) > 0 {
		return d
	}
	return pick(s, filter(s.destinations, func(d *destination) bool { return len(d.windows) > 0 })...)
}

// job returns a new process of a destination's job.
func (s *sequence) job(d *destination) *backup.Job { return backup.NewJob(s.jobConfig(d)) }

func (s *sequence) jobConfig(d *destination) backup.Config {
	return backup.Config{Admin: s.admin, Archive: d.archive, Name: d.name, Tenants: d.tenants,
		FullAfter: 4, Hold: 25 * time.Hour, Parallel: 2, TakeOver: d.takesOver}
}

func (s *sequence) backUp() bool { return s.backUpTo(s.drawDestination()) }

// backUpTo makes one run. It stores each of its tenants that exists. A listed name without a tenant fails alone.
func (s *sequence) backUpTo(d *destination) bool {
	tenants := filter(s.tenants, d.includes)
	missing := filter(d.tenants, func(name string) bool { return s.named(name) == nil })
	if len(tenants) == 0 {
		return false
	}
	full := s.oneIn(6)
	s.logf("%v to %s, full %t", tenants, d.name, full)
	job := s.job(d)
	if d.detaches {
		job = s.detachingJob(d)
	}
	var result backup.Result
	var err error
	if run := func() { result, err = job.Run(s.ctx, full) }; s.oneIn(3) {
		s.whileWriting(s.drawActive(), time.Millisecond, run)
	} else {
		run()
	}
	if len(missing) == 0 {
		s.must(err)
	} else if err == nil || len(result.Failed) != len(missing) || !strings.Contains(err.Error(), missing[0]) {
		s.failf("the run ended with %v and the failures %v, but must fail for %v alone", err, result.Failed, missing)
	}
	s.logf("up to %d", result.To)
	d.takesOver = false
	d.backedUp(tenants, uint64(result.To))
	s.continueFulls(d, job)
	return true
}

// interruptBackup stops a run at some point. It takes nothing away, and what it has stored counts.
func (s *sequence) interruptBackup() bool {
	d, after := s.destinations[0], s.between(0, 4*time.Millisecond)
	s.logf("to %s after %v", d.name, after)
	began := s.now()
	ctx, cancel := context.WithTimeout(s.ctx, after)
	defer cancel()
	_, err := s.job(d).Run(ctx, s.oneIn(3))
	s.logf("ended with %v", err)
	for t, windows := range s.listed(d) {
		if to := windows[len(windows)-1].last; to > began {
			d.stored(t, to)
		}
	}
	return err != nil
}

// releaseHold ends a job's hold, so its next run may begin new windows.
func (s *sequence) releaseHold() bool {
	d := s.drawFilled()
	if d == nil || len(d.held) == 0 {
		return false
	}
	jobs, err := s.admin.ListBackups(s.ctx)
	s.must(err)
	if !slices.ContainsFunc(jobs.Jobs, func(j *vipkvpb.BackupJob) bool { return j.Name == d.name && j.HoldMs != 0 }) {
		s.failf("the job %s has no hold: %v", d.name, jobs)
	}
	s.release(d)
	return true
}

func (s *sequence) release(d *destination) {
	s.logf("release %s", d.name)
	s.must(s.admin.ReleaseBackup(s.ctx, &vipkvpb.ReleaseBackupRequest{Job: d.name}))
	clear(d.held)
}

func (s *sequence) catalog(d *destination) *archive.Catalog {
	c, err := d.archive.Catalog(s.ctx)
	s.must(err)
	if len(c.Damaged) > 0 {
		s.failf("%s is damaged: %v", d.name, c.Damaged)
	}
	return c
}

// listed returns the windows that a destination lists, by tenant. They must include those that it has promised.
func (s *sequence) listed(d *destination) map[*tenant][]window {
	listed := map[*tenant][]window{}
	for _, stored := range s.overview(d).Tenants {
		t := s.withDomain(stored.Domain)
		equal(s, fmt.Sprintf("whether %v is forgotten", t), stored.Forgotten, d.forgotten[t])
		for _, w := range stored.Windows() {
			if !stored.Forgotten {
				listed[t] = append(listed[t], window{uint64(w.First), uint64(w.Last)})
			}
		}
	}
	for _, t := range s.tenants {
		for _, w := range d.windows[t] {
			if !slices.ContainsFunc(listed[t], func(l window) bool { return l.has(w.first) && l.has(w.last) }) {
				s.failf("%s must restore %v in %v, but lists %v", d.name, t, w, listed[t])
			}
		}
	}
	return listed
}

func (s *sequence) withDomain(domain uint64) *tenant {
	i := slices.IndexFunc(s.tenants, func(t *tenant) bool { return t.domain == domain })
	if i < 0 {
		s.failf("no tenant has the domain %016x", domain)
	}
	return s.tenants[i]
}

func (s *sequence) verifyBackups() bool { return s.verifyIn(s.drawFilled()) }

// verifyIn decrypts all of a destination, which must have no problem. d may be nil.
func (s *sequence) verifyIn(d *destination) bool {
	if d == nil {
		return false
	}
	s.logf("%s", d.name)
	v := restore.NewVerifier(d.archive, s.loadKeyfile(s.keyfiles.all))
	c := s.catalog(d)
	problems, err := v.Tenants(s.ctx, c, c.Tenants)
	if s.must(err); len(problems) > 0 {
		s.failf("problems: %v", problems)
	}
	return true
}

func (s *sequence) prune() bool { return s.pruneIn(s.drawFilled()) }

// pruneIn prunes a destination, which may be nil, and checks what is left.
func (s *sequence) pruneIn(d *destination) bool {
	if d == nil {
		return false
	}
	now := s.now()
	keep := time.Duration(millis(now)-millis(pick(s, now, pick(s, s.marks...)))) * time.Millisecond
	s.logf("%s, keep %v", d.name, keep)
	pruned, err := d.archive.Prune(s.ctx, archive.PruneOptions{Now: time.UnixMilli(millis(now)), Keep: keep})
	if s.must(err); len(pruned.Problems) > 0 {
		s.failf("problems: %v", pruned.Problems)
	}
	s.logf("deleted %d bytes", pruned.Bytes)
	d.pruned(minus(now, keep))
	s.checkWindows(d)
	return pruned.Bytes > 0
}

func (s *sequence) forget() bool {
	d := s.drawFilled()
	return d != nil && s.forgetTenant(d, pick(s, filter(s.inPhase(deleted), func(t *tenant) bool { return len(d.windows[t]) > 0 })...))
}

// forgetTenant makes the backups of a deleted tenant unreadable, if it has any. By its name, the command may be refused,
// but it never hits a tenant that exists. By its domain, it succeeds.
func (s *sequence) forgetTenant(d *destination, t *tenant) bool {
	if len(d.windows[t]) == 0 {
		return false
	}
	s.logf("forget %v in %s", t, d.name)
	found, err := s.catalog(d).ToForget(t.name)
	if is[*archive.UnsafeNameError](err) || is[*archive.NotFoundError](err) {
		s.logf("refused: %v", err)
		found, err = s.catalog(d).ToForget(t.domainText())
	}
	s.must(err)
	hit := s.withDomain(found.Domain)
	if hit.phase != deleted {
		s.failf("the command would hit %v, which exists", hit)
	}
	s.must(d.archive.Forget(s.ctx, hit.domain))
	d.forget(hit)
	s.listed(d)
	return true
}
