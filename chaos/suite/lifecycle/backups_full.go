package lifecycle

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/vipkv/vipkv/kv/backup"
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

// longFullBackup lets full backups last for several runs and processes, and for longer than the history. The job's later full
// backups are detached too.
func (s *sequence) longFullBackup() bool {
	d := s.destinations[0]
	tenants, held, awaited := filter(s.tenants, d.includes), map[*tenant]bool{}, map[*tenant]uint64{}
	var job *backup.Job
	var to uint64
	for run := range 3 {
		job = s.detachingJob(d)
		result, err := job.Run(s.ctx, run == 0)
		s.must(err)
		to, d.takesOver, d.detaches = uint64(result.To), false, true
		s.logf("up to %d, beside %v", to, result.Unfinished)
		for _, u := range result.Unfinished {
			if t := s.named(u.Name); u.Awaited && awaited[t] == 0 {
				awaited[t], held[t] = u.At, d.held[t]
			}
		}
		d.backedUp(filter(tenants, func(t *tenant) bool { return awaited[t] == 0 }), to)
		for _, change := range []func() bool{s.put, s.edit, s.redact, pick(s, s.eraseUser, s.truncate, s.deleteKey)} {
			change()
		}
		if run == 0 && s.oneIn(2) {
			s.interruptFulls(job)
		} else if run == 1 {
			time.Sleep(history + history/5)
			pick(s, s.prune, s.verifyBackups, s.wait)()
		}
	}
	outlasted := len(job.Unfinished()) > 0
	s.finishFulls(d, job)
	for t, at := range awaited {
		d.held[t] = held[t]
		d.stored(t, at)
		d.held[t] = true
		d.stored(t, to)
	}
	s.checkWindows(d)
	return outlasted
}
