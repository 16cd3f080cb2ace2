package admission

import "time"

// Answer is an encoded answer that is not completely sent yet. Its bytes are charged to the party of the call until
// it is sent or its connection ends.
type Answer struct {
	owner
	bytes int64
	from  *Connection
	moved time.Time // when a part of it was last sent; guarded by from.mu
}

// wait registers the answer, which is already charged, with its connection. If the connection has ended, wait
// releases the charge.
func (a *Answer) wait() {
	a.from.mu.Lock()
	a.moved, a.from.mu.answers[a] = time.Now(), struct{}{}
	ended := a.from.mu.closed
	a.from.mu.Unlock()
	if ended {
		a.Gone()
	}
}

// Moved records that a part of the answer was sent.
func (a *Answer) Moved() {
	a.from.mu.Lock()
	defer a.from.mu.Unlock()
	a.moved = time.Now()
}

// Gone releases the charge, because the answer was sent or dropped. It is idempotent.
func (a *Answer) Gone() {
	a.from.mu.Lock()
	_, waits := a.from.mu.answers[a]
	delete(a.from.mu.answers, a)
	a.from.mu.Unlock()
	if waits {
		a.pool.add(a.party, unsent, -a.bytes)
	}
}
