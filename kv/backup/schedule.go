package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// besideEvery is the longest interval between the runs beside a full backup. It is that of the shipped schedules, which start
// no second process while one works.
const besideEvery = 5 * time.Minute

// Schedule configures Job.Serve.
type Schedule struct {
	// Every is the interval between runs. With 0, Serve ends once no full backup is unfinished, or all that are left have failed.
	Every time.Duration
	// Full begins new chains, except for the tenants whose full backup is unfinished.
	Full bool
	// OnRun gets the outcome of each run, with that of the full backups that have ended since the previous one. If it returns an
	// error, so does Serve.
	OnRun func(Result, error) error
}

// Serve makes runs, and finishes their detached full backups beside them. A run follows the end of the last of these. Without
// s.Every, it returns the error of its last run, or else that of the run for s.Full. With s.Every, it returns nil when ctx ends.
func (j *Job) Serve(ctx context.Context, s Schedule) error {
	w := j.newWorkers()
	defer w.stop()
	var due time.Time // of the next scheduled run; only those begin chains by the limits, or full backups might never pause
	var missed error  // why s.Full has not reached all tenants
	for scheduled := modeOf(s.Full); ; {
		began, mode := time.Now(), keepChains
		if due.IsZero() || s.Every != 0 && !began.Before(due) {
			due, mode = began.Add(s.Every), scheduled
		}
		finished, failures, idle := w.take()
		result, err := j.run(ctx, mode)
		if mode == beginChains {
			if missed = err; err == nil {
				scheduled = byLimits
			}
		}
		if s.Every != 0 {
			if failures = slices.DeleteFunc(failures, leasedElsewhere); ctx.Err() != nil {
				return nil
			}
		}
		if result.Finished = finished; len(failures) > 0 {
			result.Failed, err = append(result.Failed, failures...), cmp.Or(err, failures[0])
		}
		if err := s.OnRun(result, err); err != nil {
			return err
		}
		unfinished := len(j.Unfinished()) > 0
		if s.Every == 0 && idle && (!unfinished || len(failures) > 0) {
			return cmp.Or(err, missed)
		}
		interval := due.Sub(began) // positive with s.Every
		if s.Every == 0 {
			interval = besideEvery
		}
		if w.start(ctx); unfinished || s.Every == 0 {
			interval = min(interval, besideEvery, max(j.cfg.Hold, holdMin)/2)
		}
		pause, cancel := context.WithDeadline(ctx, began.Add(interval))
		if progressed := w.await(pause); !progressed && s.Every != 0 {
			<-pause.Done()
		}
		if cancel(); ctx.Err() != nil && s.Every == 0 {
			return ctx.Err()
		} else if ctx.Err() != nil {
			return nil
		}
	}
}

func leasedElsewhere(err error) bool { return status.Code(err) == codes.AlreadyExists }

// FinishFulls continues the full backups that the last call of Run has left unfinished, and returns when all have ended.
func (j *Job) FinishFulls(ctx context.Context) error {
	w := j.newWorkers()
	w.start(ctx)
	w.running.Wait()
	_, failures, _ := w.take()
	return cmp.Or(errors.Join(failures...), ctx.Err())
}

// Unfinished returns the progress of the full backups that the last run has left unfinished, the oldest first. It may be
// called at any time.
func (j *Job) Unfinished() (list []*vipkvpb.UnfinishedBackup) {
	for _, f := range *j.fulls.Load() {
		if !f.isFinished() {
			list = append(list, f.status())
		}
	}
	return list
}

// adoptFulls makes the run's unfinished full backups those of the job. The ones that it knows keep their progress.
func (r *run) adoptFulls() {
	known := map[uint64]*full{}
	for _, f := range *r.fulls.Load() {
		known[f.part.Domain] = f
	}
	fulls := r.unfinished
	slices.SortFunc(fulls, func(a, b *full) int {
		return cmp.Or(cmp.Compare(a.state.At, b.state.At), cmp.Compare(a.state.ExpectedBytes, b.state.ExpectedBytes), cmp.Compare(a.state.Id, b.state.Id))
	})
	for i, f := range fulls {
		if old := known[f.part.Domain]; old != nil && old.part.To == f.part.To {
			old.update(func() {
				f.state.Running, f.state.Error = old.state.Running, old.state.Error
				f.state.ExpectedBytes = cmp.Or(f.state.ExpectedBytes, old.state.ExpectedBytes)
				old.state, fulls[i] = f.state, old
			})
		}
	}
	r.fulls.Store(&fulls)
	r.result.Unfinished = r.Unfinished()
}
