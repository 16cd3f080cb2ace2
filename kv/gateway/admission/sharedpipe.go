package admission

import "time"

const (
	// sharedPipesMax bounds the shared pipes of a node. A client that is refused one makes ordinary unary calls.
	sharedPipesMax = 1024
	// retirementTimeout is how long a shared pipe still takes calls after its own credential was found to be invalid.
	// Meanwhile the client moves to a new pipe, so the calls of other tenants neither fail nor wait.
	retirementTimeout = 5 * time.Second
)

// Arrived is a request that is already in memory, because it came in a message of a shared pipe. While such requests
// are not charged, the pipe starts only a few more. So they are charged before anything that may block.
type Arrived interface {
	Size() int    // of the encoded request, in bytes
	MarkCharged() // idempotent
}

// chargeArrived charges the request of a call on a shared pipe. It does nothing for other calls.
func (s *Share) chargeArrived() error {
	if s.call.Arrived == nil {
		return nil
	}
	defer s.call.Arrived.MarkCharged()
	return s.Receive(s.call.Arrived.Size())
}

// holdArrived is like chargeArrived, for the time in which the call's credential is looked up.
func (s *Share) holdArrived() error {
	if s.call.Arrived == nil {
		return nil
	}
	defer s.call.Arrived.MarkCharged()
	n := int64(s.call.Arrived.Size() + len(s.call.Credential))
	if !s.pool.takeIn(s.stripe, s.party, received, n) {
		return s.control.throttled(received)
	}
	s.requestCharge = n
	return nil
}

// retire records that the credential of a pipe is no longer valid. It returns false unless the pipe is shared.
func (s *Share) retire(reason error) bool {
	if s.Rule.SharesPipe && !s.Retired() {
		s.retiredAt = time.Now()
		s.RecordRefusal(reason)
	}
	return s.Rule.SharesPipe
}

// Retired reports whether the call is a shared pipe whose own credential is no longer valid. Its client must then be
// asked to close it. Only the goroutine that calls ReceiveCalls may call Retired.
func (s *Share) Retired() bool { return !s.retiredAt.IsZero() }
