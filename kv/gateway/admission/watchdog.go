package admission

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (c *Control) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the clients' connections", Lock: &c.mu},
		{Name: "the lock of the tenants' resources", Lock: &c.tenants.mu},
	}
}
