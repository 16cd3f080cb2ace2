package online

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (s *Service) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the online users", Lock: &s.mu},
	}
}
