package txn

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (e *Executor) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the executor", Lock: &e.mu},
		{Name: "the lock of the waves of writes", Lock: &e.waves[0].mu},
		{Name: "the lock of the waves of urgent writes", Lock: &e.waves[1].mu},
		{Name: "the lock of the pushes", Lock: &e.pushes.mu},
	}
}
