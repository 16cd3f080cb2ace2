package admission

// waitingBytesMin is the memory that any call may keep while it waits for a lock.
const waitingBytesMin = 4 << 10

// WaitForTurn reports whether a running write may wait on this node for the turn of a transaction. It is then counted like
// a call that waits for its first lock. A large request may not, because its retries would keep all other large requests of
// the tenant waiting, including the commit of that transaction.
func (s *Share) WaitForTurn() bool {
	s.asideMu.Lock()
	defer s.asideMu.Unlock()
	if s.holdsTurn || !s.leavesRoom() {
		return false
	}
	s.stopRunning(false)
	return s.WaitForLock(false) == nil
}

// leavesRoom reports whether the call's memory can be spared during a wait: it is small, or the party can still take a
// quarter of the pool, which is half of the largest quota.
func (s *Share) leavesRoom() bool {
	cfg := &s.control.cfg
	return (s.requestCharge <= waitingBytesMin || s.pool.room(s.party, received) >= cfg.ReceivedBytesMax/4) &&
		(s.answerCharge <= waitingBytesMin || s.pool.room(s.party, unsent) >= cfg.UnsentBytesMax/4)
}
