package admission

import "time"

// Answer is an encoded answer that is not completely sent yet. Its bytes are charged to the party of the call until
// it is sent or its connection ends.
type Answer struct {
	// OverQuota is true if the answer is a pipe's message that did not fit into its party's quota. The pipe must then
	// send no other message until this one is sent.
	OverQuota bool

	owner
	stripe       *stripe
	bytes        int64
	resource     resource // the resource that bytes is charged to: unsent or overdraft
	conn         *Connection
	lastProgress time.Time // when some of its bytes were last sent; guarded by conn.mu
}

// Answer charges an answer of n bytes. If the party's quota does not allow it, the answer to a read is refused; the
// answer to a write is always sent (I2).
//
// A pipe's message is always sent too. If it does not fit into the quota, it is charged as an overdraft, which takes
// nothing from the quotas of other parties. Each pipe has at most one message in overdraft at a time (see
// Answer.OverQuota).
func (s *Share) Answer(n int) (*Answer, error) {
	if s.load.ctx != nil && !s.Rule.Writes {
		s.load.answers.observe(s.party.tenant, n)
	}
	if s.predicted {
		s.pool.observeAnswer(s.party, n)
		s.predicted = false
	}
	a := &Answer{owner: s.owner, stripe: s.stripe, bytes: int64(n) + answerOverheadBytes, conn: s.call.From,
		resource: unsent}
	// Expect has already charged answerCharge bytes. Charge the difference, which may be negative.
	switch more := a.bytes - s.answerCharge; {
	case s.Rule.OpensPipe:
		if !a.pool.takeIn(a.stripe, a.party, unsent, more) {
			a.OverQuota, a.resource = true, overdraft
			a.pool.addIn(a.stripe, a.party, overdraft, more)
		}
	case s.Rule.Writes:
		a.pool.addIn(a.stripe, a.party, unsent, more)
	case !a.pool.takeIn(a.stripe, a.party, unsent, more):
		return nil, s.control.throttled(unsent)
	}
	s.answerCharge = 0
	s.sentBytes += n
	a.conn.mu.Lock()
	a.lastProgress, a.conn.mu.answers[a] = time.Now(), struct{}{}
	closed := a.conn.mu.closed
	a.conn.mu.Unlock()
	if closed { // Connection.Close has already released the other answers
		a.Release()
	}
	return a, nil
}

// PartSent records that some of the answer's bytes were sent.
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
		a.pool.addIn(a.stripe, a.party, a.resource, -a.bytes)
	}
}
