package route

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (r *Router) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the router", Lock: &r.mu},
	}
}
