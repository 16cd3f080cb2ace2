package transport

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (t *Transport) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of Raft's transport", Lock: &t.mu},
	}
}
