package admission

import "time"

// Answer is an encoded answer that is not completely sent yet. Its bytes are charged to the party of the call until
// it is sent or its connection ends.
type Answer struct {
	owner
	bytes        int64
	resource     resource // unsent or overdraft
	conn         *Connection
	lastProgress time.Time // when a part of it was last sent; guarded by conn.mu
}

// register attaches the answer, which is already charged, to its connection. If the connection has already ended,
// register releases the charge.
func (a *Answer) register() {
	a.conn.mu.Lock()
	a.lastProgress, a.conn.mu.answers[a] = time.Now(), struct{}{}
	ended := a.conn.mu.closed
	a.conn.mu.Unlock()
	if ended {
		a.Release()
	}
}

// OverQuota reports whether the answer is a pipe's message that did not fit into its party's quota. The pipe must then
// send no other message until this one is sent.
func (a *Answer) OverQuota() bool { return a.resource == overdraft }

// PartSent records that a part of the answer was sent.
func (a *Answer) PartSent() {
	a.conn.mu.Lock()
	defer a.conn.mu.Unlock()
	a.lastProgress = time.Now()
}

// Release releases the charge, because the answer was sent or dropped. It is idempotent.
func (a *Answer) Release() {
	a.conn.mu.Lock()
	_, charged := a.conn.mu.answers[a]
	delete(a.conn.mu.answers, a)
	a.conn.mu.Unlock()
	if charged {
		a.pool.add(a.party, a.resource, -a.bytes)
	}
}
