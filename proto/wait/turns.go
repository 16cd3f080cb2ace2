package wait

import (
	"context"
	"slices"
	"sync"
)

// Turns is a set of counting semaphores, one for each user, such as a tenant. A turn is one permit of a user's
// semaphore; a task holds a turn while it runs. Waiting tasks get their turns in order of arrival. Users do not wait
// for each other.
type Turns[User comparable] struct {
	wait         Scheduler
	least, total int // see NewSharedTurns; 0 otherwise

	mu     sync.Mutex
	max    int             // the limit of running tasks for each user
	queues map[User]*queue // has an entry for each user with running tasks
}

// queue is the semaphore of one user.
type queue struct {
	running int             // tasks that hold a turn
	waiting []chan struct{} // one channel for each waiting task, closed when its turn comes
	ahead   int             // how many of the first waiting tasks have called Reacquire
}

// NewTurns returns a Turns that lets each user run up to max tasks at a time.
func NewTurns[User comparable](max int, w Scheduler) *Turns[User] {
	return &Turns[User]{max: max, wait: OrReal(w), queues: make(map[User]*queue)}
}

// NewSharedTurns returns a Turns that divides total equally among the users with running tasks. Each user's limit stays
// between least and most.
func NewSharedTurns[User comparable](least, most, total int, w Scheduler) *Turns[User] {
	t := NewTurns[User](most, w)
	t.least, t.total = least, total
	return t
}

// hasRoomLocked reports whether q, which is in t.queues, is below its limit.
func (t *Turns[User]) hasRoomLocked(q *queue) bool {
	return q.running < t.max && (t.total == 0 || q.running < max(t.least, t.total/len(t.queues)))
}

func (t *Turns[User]) queueLocked(u User) *queue {
	q := t.queues[u]
	if q == nil {
		q = &queue{}
		t.queues[u] = q
	}
	return q
}

// Full reports whether Acquire would wait.
func (t *Turns[User]) Full(u User) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[u]
	return q != nil && (len(q.waiting) > 0 || !t.hasRoomLocked(q))
}

// Force takes a turn at once, even beyond the limit.
func (t *Turns[User]) Force(u User) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queueLocked(u).running++
}

// Reacquire waits for a turn ahead of all callers of Acquire. It is for a task that has released its turn for a while.
func (t *Turns[User]) Reacquire(u User) {
	_ = t.acquire(context.Background(), u, true) // this context never ends
}

// Acquire waits for a turn. The caller ends the turn with Release. If ctx ends first, Acquire returns the context's
// error, and the caller holds no turn.
func (t *Turns[User]) Acquire(ctx context.Context, u User) error { return t.acquire(ctx, u, false) }

func (t *Turns[User]) acquire(ctx context.Context, u User, ahead bool) error {
	t.mu.Lock()
	q := t.queueLocked(u)
	if len(q.waiting) == 0 && t.hasRoomLocked(q) {
		q.running++
		t.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	if ahead {
		q.waiting, q.ahead = slices.Insert(q.waiting, q.ahead, turn), q.ahead+1
	} else {
		q.waiting = append(q.waiting, turn)
	}
	t.mu.Unlock()
	err := t.wait.Await(ctx, turn)
	if err != nil && !t.leave(q, turn) {
		t.Release(u) // the turn was granted just as ctx ended: pass it to the next task
	}
	return err
}

// leave removes a waiting task from the queue. It returns false if the task has already been granted its turn.
func (t *Turns[User]) leave(q *queue, turn chan struct{}) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(q.waiting, turn)
	if i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	return i >= 0
}

// Release ends a turn and passes it to the next waiting task. It reports whether tasks of the user were waiting.
func (t *Turns[User]) Release(u User) (hadWaiters bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queues[u]
	hadWaiters = len(q.waiting) > 0
	for q.running--; len(q.waiting) > 0 && t.hasRoomLocked(q); q.running++ {
		close(q.waiting[0])
		q.waiting, q.ahead = q.waiting[1:], max(0, q.ahead-1)
	}
	if q.running == 0 {
		delete(t.queues, u)
	}
	return hadWaiters
}

// SetMax changes how many tasks each user may run at a time. max must be at least 1. A higher limit wakes waiting tasks
// only at the next Release.
func (t *Turns[User]) SetMax(max int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.max = max
}
