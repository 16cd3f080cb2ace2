// Package act lets any layer report something for the audit record, which package kv/activity/audit keeps.
//
// Calls of clients need no report: admission records administration and denials by the rules of package authz.
package act

import (
	"fmt"

	"github.com/vipkv/vipkv/proto"
)

// Kind classifies an act. It also decides whether repeats are counted.
type Kind string

// The kinds. Their names are stored.
const (
	Admin  Kind = "admin"  // a change of the cluster; each gets a record
	Bulk   Kind = "bulk"   // one of many calls of a job, such as a backup; repeats are counted
	Denial Kind = "denial" // a refused credential or permission; repeats are counted, and floods are summarised
	Key    Kind = "key"    // a use of a tenant's encryption key; repeats are counted
	Node   Kind = "node"   // the start or stop of a node, or a loss of records; each gets a record
)

// Kinds returns all kinds.
func Kinds() []Kind { return []Kind{Admin, Bulk, Denial, Key, Node} }

// The outcomes that are not the name of a gRPC error code.
const (
	OK      = "OK"
	Started = "Started" // the act is about to run; a later record has its outcome
)

// Act says who did what. It must hold no secret, and none of a tenant's keys, values or stream names. Two acts are
// repeats if all their fields but Details and the port of From are equal.
type Act struct {
	Kind Kind
	// Name is the method of a call, or a name in the same style, such as "RetireKey".
	Name string
	// Outcome is OK, Started, or the name of a gRPC code, such as "Unavailable".
	Outcome string
	// TenantID and Tenant identify the tenant that the act concerns, as far as the reporter knows it.
	TenantID proto.TenantID
	Tenant   string
	// Credential, Role and From identify the caller: the id of its credential, its role, and its network address. They
	// are empty for what a node does by itself.
	Credential, Role, From string
	// User is the pseudonym of the user of the caller's token, if it has one.
	User string
	// Details are further facts by name. The receiver keeps the map.
	Details map[string]string
	// Of is the number of the Started record whose outcome this is, or 0.
	Of uint64
}

// Domain returns the value of Act.Tenant for a tenant of which only the key domain is known, such as one in a backup.
func Domain(id uint64) string { return fmt.Sprintf("%016x", id) }

// Sink receives acts. It never blocks, and is safe for concurrent use.
type Sink func(Act)

// Record passes an act to the sink. A nil Sink discards it.
func (s Sink) Record(a Act) {
	if s != nil {
		s(a)
	}
}
