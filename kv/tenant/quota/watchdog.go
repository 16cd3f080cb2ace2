package quota

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (l *Limiter) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the quotas", Lock: &l.allowances.mu},
	}
}
