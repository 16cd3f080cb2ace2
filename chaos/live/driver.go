package live

import (
	"context"
	"math/rand/v2"
	"time"
)

// Driver injects faults (package nemesis) into nodes. If a shell command can cause the fault, use Exec instead of
// writing a Driver.
type Driver interface {
	Name() string
	// Can reports whether the driver supports a fault, without trying to inject it.
	Can(fault string) bool
	// Prepare works out how to inject a fault. It does not change the cluster.
	Prepare(ctx context.Context, req FaultRequest) (Injection, error)
}

// FaultRequest tells a driver which fault to prepare, on which node, and for how long.
type FaultRequest struct {
	Fault string
	Node  Node          // zero for a fault of a range or of the clients
	Peers []Node        // all other nodes
	Hold  time.Duration // how long the fault lasts

	view *view      // the cluster at this moment
	rand *rand.Rand // for this injection only
}

// Injection is a fault that is ready to be injected.
type Injection struct {
	Text   string                          // describes the command or action of Inject
	Target string                          // describes the target; empty: it is FaultRequest.Node
	Undo   Undo                            // ends the fault
	Inject func(ctx context.Context) error // starts the fault
	// Effective reports whether the fault had a visible effect, and describes the evidence. If Effective is nil,
	// the fault counts as effective when the node no longer answers.
	Effective func(ctx context.Context) (bool, string)
}

// BuiltinDriver returns the name of the driver that injects a fault without user-written commands: "processes" or
// "api". "" means that there is none.
func BuiltinDriver(fault string) string {
	if d := driverFor(fault, []Driver{&Processes{}, &apiDriver{}}); d != nil {
		return d.Name()
	}
	return ""
}
