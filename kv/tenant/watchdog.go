package tenant

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (a *Authenticator) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the cached credentials", Lock: &a.mu},
	}
}
