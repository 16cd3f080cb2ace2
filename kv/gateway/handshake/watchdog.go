package handshake

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (p *Pacer) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the handshakes", Lock: &p.mu},
		{Name: "the loop that lets clients connect", Works: func() bool { return p.pulse.Moved() || len(p.wake) == 0 }},
	}
}
