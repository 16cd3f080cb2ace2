package placement

import "github.com/vipkv/vipkv/proto/watchdog"

// Checks returns what must not stand still.
func (d *Driver) Checks() []watchdog.Check {
	return []watchdog.Check{
		{Name: "the lock of the placement driver", Lock: &d.mu},
		{Name: "the loop of the placement driver", Works: d.ticked.Moved},
		{Name: "the saving of the placement driver's records", Works: d.flushed.Moved, LeaderOnly: true, Limit: 3 * d.cfg.SaveTimeout},
	}
}

// Crowded reports whether callers queue for the driver's lock, which some of them hold while they read all ranges.
func (d *Driver) Crowded() bool { return d.mu.Crowded() }
