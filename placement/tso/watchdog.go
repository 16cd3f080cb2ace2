package tso

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (o *Oracle) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the timestamp oracle", Lock: &o.mu},
		{Name: "the loop of the timestamp oracle", Works: o.pulse.Moved},
	}
}

// Current reports whether the oracle serves, and its saved bound lets timestamps follow the time.
func (o *Oracle) Current() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, _, ok := o.mu.core.Serving()
	return ok && o.nowLocked(o.mono()) < o.mu.core.bound
}

// Checks returns what must not stand still.
func (b *Batcher) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the requests for timestamps", Lock: &b.mu},
		{Name: "the loop that fetches timestamps", Works: func() bool { return b.pulse.Moved() || b.idle() }},
	}
}

func (b *Batcher) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.mu.waiting) == 0
}
