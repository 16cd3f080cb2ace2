package lifecycle

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the full backups that outlast their run. They change no promise, except that a tenant without a chain gets its
// window only when its full backup ends.

// detachingJob is job for a process to which each tenant with data is large.
func (s *sequence) detachingJob(d *destination) *backup.Job {
	cfg := s.jobConfig(d)
	cfg.InlineBytes = 1
	return backup.NewJob(cfg)
}

// continueFulls finishes the full backups of a job's last run, interrupts them, or leaves them to later steps.
func (s *sequence) continueFulls(d *destination, job *backup.Job) {
	switch unfinished := job.Unfinished(); {
	case len(unfinished) == 0:
	case slices.ContainsFunc(unfinished, (*vipkvpb.UnfinishedBackup).GetAwaited) || s.oneIn(3):
		s.finishFulls(d, job)
	case s.oneIn(2):
		s.interruptFulls(job)
	}
}

func (s *sequence) interruptFulls(job *backup.Job) {
	ctx, cancel := context.WithTimeout(s.ctx, s.between(0, 4*time.Millisecond))
	defer cancel()
	s.logf("the full backups ended with %v, and left %v", job.FinishFulls(ctx), job.Unfinished())
}

// finishFulls requires the full backups to end. One may fail if its tenant was not held throughout, or if a rotation has retired the
// key of its cursor.
func (s *sequence) finishFulls(d *destination, job *backup.Job) {
	s.logf("finish the full backups %v", job.Unfinished())
	err := job.FinishFulls(s.ctx)
	for _, u := range job.Unfinished() {
		t := s.named(u.Name)
		if u.Awaited || u.At >= d.heldSince[t] && (!t.rotated || !strings.Contains(u.Error, "cursor")) {
			s.failf("the full backup of %v at %d has failed: %v", t, u.At, err)
		}
	}
}

// longFullBackup makes long full backups, mostly just after the deletion of a conversation. Garbage collection then removes that
// before they read it. The job's later full backups are detached too. It takes effect only if one was read in spans.
func (s *sequence) longFullBackup() bool {
	t, d := s.drawActive(), s.destinations[0]
	if s.say(t); !s.oneIn(4) {
		s.deleteConversation(t, branchStream)
	}
	if other := s.destinations[1]; len(other.held) > 0 { // its hold would keep the garbage
		s.backUpTo(other)
	}
	d.detaches = true
	s.splitAt(t, keys.StreamPrefix(proto.TenantID(t.id), []byte(branchStream)))
	outlasted, _ := s.runBesideFulls(d, t)
	return outlasted && s.hasSpans(d)
}

// hasSpans reports whether a destination has a finished full backup with records that only a span can have numbered.
func (s *sequence) hasSpans(d *destination) bool {
	catalog, err := d.archive.Catalog(s.ctx)
	s.must(err)
	for _, summary := range filter(catalog.Tenants, func(t *archive.Summary) bool { return !t.Forgotten }) {
		t, err := catalog.Load(s.ctx, summary)
		s.must(err)
		for _, p := range filter(t.Parts(), func(p *archive.Part) bool { return p.Detached && p.FrameCount(frame.Records) > 0 }) {
			frames := d.archive.Frames(p, frame.Records)
			_, err := frames.Next(s.ctx)
			if s.must(err); frames.Index() >= frame.SpanIndex(1, 0) {
				s.logf("the full backup of %s at %d has spans", p.Name, p.To)
				return true
			}
		}
	}
	return false
}

func (s *sequence) deleteConversation(t *tenant, name string) {
	s.logf("%v deletes %s", t, name)
	removed, err := t.client.SetMembers(s.ctx, name, client.MemberChanges{Remove: users()})
	s.must(err)
	for _, user := range users() {
		t.removeMember(name, user)
	}
	s.settle(t, removed.Version)
	version, err := t.client.DeleteStream(s.ctx, name, nil)
	s.must(err)
	t.deleteStream(name, version)
	s.settle(t, version)
}

// runBesideFulls lets full backups last for several runs and processes, and for longer than the history. Meanwhile, t erases the
// user of say, and the operator uses the destination. It reports whether a full backup has lasted that long, and whether runs
// have waited for one.
func (s *sequence) runBesideFulls(d *destination, t *tenant) (outlasted, awaited bool) {
	held := maps.Clone(d.held)
	var job *backup.Job
	for run := range 3 {
		job = s.runDetached(d, run == 0, held)
		if run == 0 {
			s.erase(t, branchUser, s.now())
		}
		for _, change := range []func() bool{s.put, s.edit, s.redact, pick(s, s.eraseUser, s.truncate, s.deleteKey, s.deleteStream)} {
			change()
		}
		if run == 0 && s.oneIn(3) {
			s.interruptFulls(job)
		} else if run == 1 {
			time.Sleep(history + history/5)
			s.useBackups(d)
		}
	}
	outlasted, awaited = len(job.Unfinished()) > 0, len(d.waiting) > 0
	s.finishFulls(d, job)
	for t := range d.waiting {
		d.endWaiting(t, held[t])
	}
	s.checkWindows(d)
	return outlasted, awaited
}

// runDetached makes a run in a new process, and leaves its full backups unfinished. held is d.held from before they began.
func (s *sequence) runDetached(d *destination, full bool, held map[*tenant]bool) *backup.Job {
	job := s.detachingJob(d)
	result, err := job.Run(s.ctx, full)
	s.must(err)
	s.logf("%s up to %d, beside %v", d.name, result.To, result.Unfinished)
	to := uint64(result.To)
	for _, u := range filter(result.Unfinished, (*vipkvpb.UnfinishedBackup).GetAwaited) {
		d.waiting[s.named(u.Name)] = window{u.At, to}
	}
	for t, w := range d.waiting {
		if w.last != to {
			d.endWaiting(t, held[t])
		}
	}
	d.takesOver = false
	d.backedUp(filter(s.tenants, func(t *tenant) bool { return d.includes(t) && d.waiting[t].last == 0 }), to)
	return job
}

// useBackups verifies a destination, restores a tenant from it if there is room for one, and checks it, sometimes after a prune.
func (s *sequence) useBackups(d *destination) {
	s.verifyIn(d)
	alive := s.inPhase(active, suspended)
	if t := pick(s, alive...); len(alive) < tenantsMax && len(d.windows[t]) > 0 && s.oneIn(2) {
		from := s.fromBackup(d, t, s.drawIn(pick(s, d.windows[t]...)))
		s.fill(from)
		from.Close()
	}
	if s.oneIn(2) {
		s.pruneIn(d)
	} else {
		s.checkWindows(d)
	}
}
