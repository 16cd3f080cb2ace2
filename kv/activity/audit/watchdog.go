package audit

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (l *Log) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the audit log", Lock: &l.mu},
	}
}
