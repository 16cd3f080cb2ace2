package client

import (
	"errors"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	gateMin   = 64                     // the lowest limit on attempts in flight
	gateStart = 1024                   // the initial limit
	gateMax   = 16_384                 // the highest limit
	gatePause = 250 * time.Millisecond // the shortest time between two halvings of the limit
)

// errNotSent is the error of a call that timed out while waiting at the gate.
var errNotSent = errors.New("not sent: the cluster does not keep up with the calls of this client")

// gate bounds the attempts that a client has in progress. An overloaded cluster would otherwise spend its time on
// refusals and retries. Calls wait in the client instead, first come, first served. The limit halves when the cluster
// refuses a call because of load or does not answer in time. It grows with each answer while calls wait.
//
// An attempt begins with Take and ends with leave.
type gate struct {
	*wait.Turns[user]

	mu    sync.Mutex
	limit float64   // how many attempts may be in flight
	cut   time.Time // when the limit was last halved
}

// user is the key type for wait.Turns, which keeps a separate limit for each key. The type has only one value, so all
// attempts share one limit.
type user struct{}

func newGate(w wait.Scheduler) *gate {
	return &gate{Turns: wait.NewTurns[user](gateStart, w), limit: gateStart}
}

// leave ends an attempt. overloaded means that the cluster refused it because of load, or did not answer in time.
func (g *gate) leave(overloaded bool, now time.Time) {
	waited := g.Give(user{})
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case !overloaded && waited:
		g.limit = min(g.limit+0.1, gateMax)
		g.SetMax(int(g.limit))
	case overloaded && now.Sub(g.cut) >= gatePause:
		g.limit, g.cut = max(g.limit/2, gateMin), now
		g.SetMax(int(g.limit))
	}
}
