// Package event lets any layer say what has happened to the cluster, and why. Package kv/activity/events stores the events, and
// `vipkv events` shows them.
package event

import (
	"fmt"

	"github.com/vipkv/vipkv/proto"
)

// Kind groups events. Its values are stored, and scripts filter by them.
type Kind string

// The kinds.
const (
	Alarm    Kind = "alarm"    // replicas differ, or agree again
	Backup   Kind = "backup"   // a run of a backup job has ended
	Cluster  Kind = "cluster"  // the placement driver has moved, a recovery was confirmed, or events were dropped
	Merge    Kind = "merge"    // two ranges have become one
	Node     Kind = "node"     // a node has joined, changed its state, or left
	Operator Kind = "operator" // a move of replicas or of a leader has begun or ended
	Setting  Kind = "setting"  // a setting was changed
	Split    Kind = "split"    // a range has become two
	Tenant   Kind = "tenant"   // a tenant was created, changed, restored, replaced or deleted
	Upgrade  Kind = "upgrade"  // an upgrade has taken a step
)

// Kinds returns all kinds, sorted.
func Kinds() []Kind {
	return []Kind{Alarm, Backup, Cluster, Merge, Node, Operator, Setting, Split, Tenant, Upgrade}
}

// Severity says how much attention an event needs. Its values are stored, and scripts filter by them.
type Severity string

// The severities.
const (
	Info    Severity = "info"
	Warning Severity = "warning" // something did not go as planned, or a tenant has lost its service on purpose
	Error   Severity = "error"   // a node is down, a backup has failed, or data is damaged
)

// Severities returns all severities, the lowest first.
func Severities() []Severity { return []Severity{Info, Warning, Error} }

// Event is one thing that has happened.
type Event struct {
	Kind     Kind
	Range    proto.RangeID // the range that it concerns; 0: none
	Node     proto.NodeID  // the node that it concerns; 0: none
	Severity Severity      // empty: Error for an alarm, and otherwise Info
	Tenant   string        // the name of the tenant that it concerns; empty: none
	Text     string        // what and why; never a user's key or value
}

// Sink receives events. It does not block, and may be called with any lock held. A nil Sink discards them.
type Sink func(Event)

// Emit formats the text of e, and passes e on.
func (s Sink) Emit(e Event, format string, args ...any) {
	if s != nil {
		e.Text = fmt.Sprintf(format, args...)
		s(e)
	}
}
