package watchdog

import (
	"sync"
	"sync/atomic"
	"time"
)

// crowdedWait is the wait for a Mutex that shows a crowd.
const crowdedWait = time.Second

// Mutex is a lock whose holders may compute for long. A queue of them keeps a check waiting as a stuck holder does, but it is only
// an overload, which would follow the work to the next node. The zero value is ready.
type Mutex struct {
	sync.Mutex
	crowdedAt atomic.Pointer[time.Time]
}

// Lock implements sync.Locker.
func (m *Mutex) Lock() {
	if m.TryLock() {
		return
	}
	began := time.Now()
	m.Mutex.Lock()
	if time.Since(began) >= crowdedWait {
		now := time.Now()
		m.crowdedAt.Store(&now)
	}
}

// Crowded reports whether the lock has lately passed to someone who had waited long. A stuck lock passes to nobody.
func (m *Mutex) Crowded() bool {
	at := m.crowdedAt.Load()
	return at != nil && time.Since(*at) < defaultLimit
}
