//go:build chaos

package point

import (
	"os"
	"sync"
)

// trap is a request to kill the process at a point.
type trap struct {
	name   Name
	hits   int         // counts down; the process is killed at 0
	active func() bool // see KillAt
}

// traps holds the trap of the latest call of KillAt, if any.
var traps struct {
	sync.Mutex
	set *trap
}

// KillAt arranges for the n-th call of Hit(name) to kill this process with SIGKILL; n starts at 1. If active is not
// nil, a hit counts only if active returns true. Each call of KillAt replaces the previous one.
func KillAt(name Name, n int, active func() bool) {
	traps.Lock()
	defer traps.Unlock()
	traps.set = &trap{name: name, hits: n, active: active}
}

// Hit kills the process if KillAt asked for it.
func Hit(name Name) {
	traps.Lock()
	defer traps.Unlock()
	t := traps.set
	if t == nil || t.name != name || t.active != nil && !t.active() {
		return
	}
	if t.hits--; t.hits > 0 {
		return
	}
	if p, err := os.FindProcess(os.Getpid()); err == nil {
		_ = p.Kill() // an error can no longer be reported
	}
	select {} // wait for the signal: no code after this point may run
}
