package fair

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (s *Scheduler) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the scheduler", Lock: &s.mu},
		{Name: "the lock of the admitted calls", Lock: &s.calls.mu},
	}
}
