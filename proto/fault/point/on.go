//go:build chaos

package point

import (
	"os"
	"sync"
)

// trap is a request to kill the process at a point.
type trap struct {
	name     Name
	hitsLeft int         // the process is killed when this reaches 0
	active   func() bool // if not nil, a hit counts only if active returns true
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
	traps.set = &trap{name: name, hitsLeft: n, active: active}
}

// Hit records that the code has reached the named point. It kills the process if this is the hit that KillAt selected.
func Hit(name Name) {
	traps.Lock()
	defer traps.Unlock()
	t := traps.set
	if t == nil || t.name != name || t.active != nil && !t.active() {
		return
	}
	if t.hitsLeft--; t.hitsLeft > 0 {
		return
	}
	if p, err := os.FindProcess(os.Getpid()); err == nil {
		_ = p.Kill() // Hit has no way to report an error
	}
	select {} // wait for the signal: no code after this point may run
}
