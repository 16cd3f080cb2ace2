package client

import (
	"errors"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/wait"
)

const (
	gateMin      = 64                     // the lowest limit on attempts in flight
	gateStart    = 1024                   // the initial limit
	gateMax      = 16_384                 // the highest limit
	gateIncrease = 0.1                    // added to the limit after an attempt without overload
	gateCooldown = 250 * time.Millisecond // the shortest time between two halvings of the limit
)

// errNotSent is the error of a call that timed out while waiting at the gate.
var errNotSent = errors.New("not sent: the cluster cannot keep up with this client's calls")

// gate limits the number of attempts that a client has in flight. Further calls wait in the client, in order of
// arrival. Without the limit, an overloaded cluster would spend its time on refusals and retries. The limit halves when
// the cluster refuses a call because of load or does not answer in time. Any other outcome raises the limit by
// gateIncrease, but only if calls are waiting.
//
// Call gate.Acquire before an attempt and gate.leave after it.
type gate struct {
	*wait.Turns[gateKey] // a semaphore that serves waiting calls in order

	mu       sync.Mutex
	limit    float64   // how many attempts may be in flight
	halvedAt time.Time // when the limit was last halved
}

// gateKey is the key type for wait.Turns, which keeps a separate limit for each key. The type has only one value, so
// all attempts share one limit.
type gateKey struct{}

func newGate(w wait.Scheduler) *gate {
	return &gate{Turns: wait.NewTurns[gateKey](gateStart, w), limit: gateStart}
}

// leave ends an attempt and adjusts the limit. overloaded means that the cluster refused the attempt because of load,
// or did not answer in time.
func (g *gate) leave(overloaded bool, now time.Time) {
	othersWaiting := g.Release(gateKey{})
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case !overloaded && othersWaiting:
		g.limit = min(g.limit+gateIncrease, gateMax)
		g.SetMax(int(g.limit))
	case overloaded && now.Sub(g.halvedAt) >= gateCooldown:
		g.limit, g.halvedAt = max(g.limit/2, gateMin), now
		g.SetMax(int(g.limit))
	}
}
