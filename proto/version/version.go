// Package version names the versions of a cluster. It is PURE.
//
// A cluster has one version, which only `vipkv upgrade finish` raises. Each change that an older node would refuse,
// ignore or misread has a gate: the version from which the change may be written. Only the writer checks a gate. A node
// reads and applies all that its binary knows, because nodes learn of a new version at different moments (ADR 0047).
package version

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Version is the version of a cluster, a gate, or the format of a data directory.
type Version uint32

// The gates. Their numbers are stored, so a new gate goes directly above end, and none is ever moved or removed.
const (
	First          Version = iota + 1 // a cluster without a record of its version
	Settings                          // the records of the cluster's version and of its settings
	Permissions                       // roles, credentials with a role or an expiry, and token keys
	SharedEntries                     // log entries with the writes of several tenants
	Quotas                            // the internal tenant, quotas and usage
	ProvenSenders                     // relayed reports need their sender's signature, and the driver checks join tokens
	LocalRetention                    // each node enforces the retention of streams in the ranges that it leads
	Checks                            // comparisons of replicas, with their log entry and settings; the setting events-keep
	Placement                         // tenants' policies, pools, and nodes that are decommissioned or declared dead
	Merges                            // merges of ranges, and the reasons for splits
	Conversations                     // remembered client ids, a default retention for each tenant, AddExpiring and BatchLast
	Watches                           // rounds, the past of streams, deleted streams, and a history for each tenant
	Custody                           // keys in external services, the rotation of data keys, and shredding
	Restores                          // the phase RESTORING, Load, and tenants that replace others
	Audit                             // the setting audit-keep
	Backups                           // holds, and the rounds of backups
	Lifecycle                         // lineages of tenants, suspension as a fence, holds for each tenant, and those of consumers
	Members                           // members, read cursors and senders of streams, and the index of conversations
	Push                              // changes that leaders push to watches, watches of inboxes, and records with their original times
	Succession                        // the lineage of clusters, and backups with credentials
	Users                             // conditional changes of members, and the rows that bound each user's cost and share in conversations
	Annotations                       // annotations of records and conversations
	Standby                           // paired tenants, with their journals, patches and records
	Branches                          // epochs that change when a tenant's history branches, and calls that carry one
	Readiness                         // a standby's readiness, its bound on the lag, and erasures that reach each copy
	Turns                             // locks that give a long transaction its turn
	Expiry                            // retention by range alone, and ranges that record whether a stream has its own
	Resumption                        // full backups, key rotations and first copies that continue after an interruption
	Scale                             // changes that go only to the nodes with members, and a Rest that carries the commit index
	Corrections                       // erasures up to a time, corrections of the calendar, and unread counts without deleted records
	Guarantees                        // reserved rates, a pool for the system range, and the records of service reports
	Outcomes                          // sequences of writes, the whole quota on each node, reports in backups, the kept history, and switches under a lead
	Threads                           // labels, quiet records and threads, sends in transactions, and the private state of members
	end
)

// Newest is the newest version that this binary knows. A new cluster starts at it.
const Newest = end - 1

// Of returns the version in a field of a message. Nodes that know only First leave such fields 0.
func Of(field uint32) Version { return max(Version(field), First) }

// Source returns the cluster's version as a node knows it. The result never decreases, and is never higher than the
// cluster's real version. A nil Source stands for First, so a component that was given none keeps all gates closed.
type Source func() Version

// Fixed returns a Source that always reports v.
func Fixed(v Version) Source { return func() Version { return v } }

// Current returns the version, also for a nil Source.
func (s Source) Current() Version {
	if s == nil {
		return First
	}
	return s()
}

// Open reports whether a gate is open. An open gate never closes.
func (s Source) Open(gate Version) bool { return s.Current() >= gate }

// Require returns nil if a gate is open, and a *ClosedError otherwise. action is the subject of the error's text, such
// as "changing a setting".
func (s Source) Require(gate Version, action string) error {
	if current := s.Current(); current < gate {
		return &ClosedError{Action: action, Gate: gate, Current: current}
	}
	return nil
}

// ClosedError refuses a call that needs a closed gate. Nothing was done. Callers receive it as FailedPrecondition.
type ClosedError struct {
	Action        string
	Gate, Current Version
}

func (e *ClosedError) Error() string {
	return fmt.Sprintf("%s needs cluster version %d, and the cluster is at version %d: "+
		"when all nodes run the new binary, run `vipkv upgrade finish`", e.Action, e.Gate, e.Current)
}

// GRPCStatus returns the status with which a server answers.
func (e *ClosedError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}
