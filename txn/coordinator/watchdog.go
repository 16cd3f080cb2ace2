package coordinator

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (c *Coordinator) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the transactions", Lock: &c.mu},
	}
}
