package backup

import (
	"cmp"
	"context"
	"slices"
	"sync"
)

// workers finishes a job's full backups, Config.Parallel at a time. One that fails waits for the next call of start.
type workers struct {
	job     *Job
	running sync.WaitGroup
	ended   chan struct{} // gets a signal when a backup ends, unless it has one

	mu       sync.Mutex
	queue    []*full
	active   map[*full]context.CancelFunc
	finished []Finished
	failures []error
}

func (j *Job) newWorkers() *workers {
	return &workers{job: j, ended: make(chan struct{}, 1), active: map[*full]context.CancelFunc{}}
}

// start queues the job's full backups, and stops those that it no longer has, as after a tenant's deletion.
func (w *workers) start(ctx context.Context) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fulls := *w.job.fulls.Load()
	for f, cancel := range w.active {
		if !slices.Contains(fulls, f) {
			cancel()
		}
	}
	var awaited, others []*full // a tenant without a chain comes first
	for _, f := range fulls {
		switch {
		case w.active[f] != nil || f.isFinished():
		case f.status().Awaited:
			awaited = append(awaited, f)
		default:
			others = append(others, f)
		}
	}
	w.queue = append(awaited, others...)
	w.fillLocked(ctx)
}

func (w *workers) fillLocked(ctx context.Context) {
	for ; len(w.queue) > 0 && len(w.active) < cmp.Or(w.job.cfg.Parallel, 1) && ctx.Err() == nil; w.queue = w.queue[1:] {
		f := w.queue[0]
		own, cancel := context.WithCancel(ctx)
		w.active[f] = cancel
		w.running.Go(func() {
			defer cancel()
			finished, err := w.job.finishFull(own, f)
			w.mu.Lock()
			defer w.mu.Unlock()
			if delete(w.active, f); err == nil {
				w.finished = append(w.finished, finished)
			} else if own.Err() == nil {
				w.failures = append(w.failures, err)
			}
			w.fillLocked(ctx)
			select {
			case w.ended <- struct{}{}:
			default:
			}
		})
	}
}

// await waits until no backup is active, or ctx ends. It reports whether one has been finished since the last call of take.
func (w *workers) await(ctx context.Context) (progressed bool) {
	for {
		w.mu.Lock()
		idle, progressed := len(w.active) == 0, len(w.finished) > 0
		w.mu.Unlock()
		if idle || ctx.Err() != nil {
			return progressed
		}
		select {
		case <-w.ended:
		case <-ctx.Done():
		}
	}
}

// take returns the outcomes since its last call, and whether no backup is active.
func (w *workers) take() (finished []Finished, failures []error, idle bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	finished, failures, w.finished, w.failures = w.finished, w.failures, nil, nil
	return finished, failures, len(w.active) == 0
}

// stop interrupts all backups, and waits until they have saved their progress.
func (w *workers) stop() {
	w.mu.Lock()
	w.queue = nil
	for _, cancel := range w.active {
		cancel()
	}
	w.mu.Unlock()
	w.running.Wait()
}
