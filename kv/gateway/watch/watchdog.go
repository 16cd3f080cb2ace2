package watch

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (h *Hub) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the watches", Lock: &h.mu},
	}
}
