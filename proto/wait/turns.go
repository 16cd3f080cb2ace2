package wait

import (
	"context"
	"slices"
	"sync"
)

// Turns is a set of counting semaphores, one for each user, such as a tenant. A task holds a turn while it runs.
// Waiting tasks get their turns in order of arrival. Users do not wait for each other.
type Turns[User comparable] struct {
	wait Scheduler

	mu   sync.Mutex
	max  int             // the limit of running tasks for each user
	used map[User]*queue // users with running tasks
}

type queue struct {
	running int
	waiting []chan struct{} // one channel for each waiting task, closed when its turn comes
}

// NewTurns returns a Turns that lets each user run up to max tasks at a time.
func NewTurns[User comparable](max int, w Scheduler) *Turns[User] {
	return &Turns[User]{max: max, wait: Or(w), used: make(map[User]*queue)}
}

// Take waits for a turn. The caller ends the turn with Give. If the context ends first, Take returns its error.
func (t *Turns[User]) Take(ctx context.Context, u User) error {
	t.mu.Lock()
	q := t.used[u]
	if q == nil {
		q = &queue{}
		t.used[u] = q
	}
	if len(q.waiting) == 0 && q.running < t.max {
		q.running++
		t.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	q.waiting = append(q.waiting, turn)
	t.mu.Unlock()
	err := t.wait.Await(ctx, turn)
	if err != nil && !t.leave(q, turn) {
		t.Give(u) // the turn came at the same moment: pass it on
	}
	return err
}

// leave removes a waiting task from the queue. It returns false if the turn has come already.
func (t *Turns[User]) leave(q *queue, turn chan struct{}) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(q.waiting, turn)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// Give ends a turn and passes it to the next waiting task. It reports whether tasks of the user were waiting.
func (t *Turns[User]) Give(u User) (waited bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.used[u]
	waited = len(q.waiting) > 0
	for q.running--; len(q.waiting) > 0 && q.running < t.max; q.running++ {
		close(q.waiting[0])
		q.waiting = q.waiting[1:]
	}
	if q.running == 0 {
		delete(t.used, u)
	}
	return waited
}

// SetMax changes how many tasks each user may run at a time. max must be at least 1. A higher limit wakes waiting tasks
// only at the next Give.
func (t *Turns[User]) SetMax(max int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.max = max
}
