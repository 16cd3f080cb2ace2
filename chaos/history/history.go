package history

import (
	"fmt"
	"slices"
)

// Type is the outcome of an operation.
type Type string

// The outcomes; the package comment defines them. Info (Jepsen's term) means that the outcome is unknown.
const (
	OK   Type = "ok"
	Fail Type = "fail"
	Info Type = "info"
)

// Kind is the kind of an operation.
type Kind string

// The kinds of operations. Each comment names the data type that the operation acts on, and the fields of Op that it
// uses.
const (
	Read   Kind = "read"   // register: Result is the value; "": none
	Write  Kind = "write"  // register: Arg is the value
	CAS    Kind = "cas"    // register: Arg replaces Expect; Result is "true" on a match, else "false"
	Append Kind = "append" // stream: Arg is the record's unique id; Result is its number in the stream
	Stream Kind = "stream" // stream: List has the ids of all records, in order
	Add    Kind = "add"    // set: Arg is the element, stored under the key Key + "/" + Arg
	Set    Kind = "set"    // set: List has all elements
	Incr   Kind = "incr"   // counter: Arg is the addend, decimal; Result is the sum after it
	Count  Kind = "count"  // counter: Result is the sum, decimal
	Txn    Kind = "txn"    // transaction: executes the steps in Txn atomically
	// Scan sets List to the values of the tenant's first Limit keys, or of its last Limit keys if Backward is set.
	Scan Kind = "scan"
)

// Part is the kind of a transaction's step.
type Part string

// The kinds of steps.
const (
	PartRead   Part = "r"      // Result is the value read; for a list, List has its elements
	PartWrite  Part = "w"      // Value is the new value
	PartAppend Part = "append" // Value is added to the end of the key's list
	PartIncr   Part = "incr"   // Value is the addend, decimal; Result is the sum after it
)

// Way is the method by which a client executes a transaction.
type Way string

// The methods. All except Batched use the interactive transactions of package client.
const (
	Batched  Way = ""         // reads all keys at once, then commits if they are unchanged
	ByGets   Way = "gets"     // each step reads its key with Get
	ByScans  Way = "scans"    // each step scans a span that contains only its key
	Snapshot Way = "snapshot" // as ByGets, under snapshot isolation
)

// Mop (micro-operation) is one step of a transaction. Its Part defines the meaning of Value, Result and List.
type Mop struct {
	Part   Part     `json:"f"`
	Key    string   `json:"key"`
	Value  string   `json:"value,omitempty"`
	Result string   `json:"result,omitempty"`
	List   []string `json:"list,omitempty"`
	// Version is the key's version before the transaction; 0 if the key did not exist.
	Version uint64 `json:"version,omitempty"`
}

// Op is one operation of one client. Its Kind defines the meaning of Arg, Expect, Result and List.
type Op struct {
	Client   int    `json:"client"`             // the client's number
	Workload string `json:"workload,omitempty"` // name of the workload
	// Tenant owns the key. It is empty if the run uses only one tenant.
	Tenant   string `json:"tenant,omitempty"`
	Kind     Kind   `json:"op"`
	Key      string `json:"key"`
	Arg      string `json:"arg,omitempty"`
	Expect   string `json:"expect,omitempty"`
	Limit    int    `json:"limit,omitempty"`    // maximum number of items to read
	Backward bool   `json:"backward,omitempty"` // read from the end
	TTLMs    int64  `json:"ttl_ms,omitempty"`   // time to live of the value written; 0: for ever
	// With selects how an Append is sent. Empty: alone. PartRead: in a transaction that also has a condition.
	// PartWrite: in a transaction that also deletes a key. PartAppend: in a batch with a second append.
	With   Part     `json:"with,omitempty"`
	Result string   `json:"result,omitempty"`
	List   []string `json:"list,omitempty"`
	Txn    []Mop    `json:"txn,omitempty"` // the steps of a transaction
	Way    Way      `json:"way,omitempty"`
	// The next five fields belong to the operations on conversations (see Join).
	User   string `json:"user,omitempty"`
	Seq    uint64 `json:"seq,omitempty"`
	WaitMs int64  `json:"wait_ms,omitempty"`
	Views  []View `json:"views,omitempty"`
	Device string `json:"device,omitempty"`
	// Version is the commit timestamp of a write, or of the value that a read saw. It is 0 if it is not known, or if
	// the read found no value.
	Version uint64 `json:"version,omitempty"`
	// Base is the version that a cas, incr or advance read first. The write that follows takes effect only if the key
	// still has this version. Base is 0 if it is not known, or if the key had no value.
	Base uint64 `json:"base,omitempty"`
	// At is the timestamp of a read of several keys. It is 0 if the operation has no read timestamp.
	At uint64 `json:"at,omitempty"`
	// Past is true for a read of an earlier state: the client set At to the timestamp of an earlier read.
	Past bool `json:"past,omitempty"`
	// Invoke is the time, in nanoseconds, at which the client began the operation.
	Invoke int64 `json:"invoke_ns"`
	// Return is the time of the response or, if the outcome is Info, the time at which the client gave up.
	Return int64  `json:"return_ns"`
	Type   Type   `json:"type"`
	Err    string `json:"err,omitempty"`
}

// Writes reports whether the operation changes data if it succeeds. A compare-and-set that did not match changes
// nothing.
func (o *Op) Writes() bool {
	switch o.Kind {
	case Write, Append, Add, Incr, Touch, Join, Leave:
		return true
	case Send, MarkRead, Edit, Recall, React:
		return o.Result != NotMember
	case Advance:
		return o.Arg != AdvanceReadOnly
	case CAS:
		return o.Result != "false"
	case Txn:
		return slices.ContainsFunc(o.Txn, func(m Mop) bool { return m.Part != PartRead })
	}
	return false
}

// Validate checks that the kind, outcome and steps are known, and that the operation does not end before it begins.
func (o *Op) Validate() error {
	switch o.Kind {
	case Read, Write, CAS, Append, Stream, Add, Set, Incr, Count, Txn, Scan,
		Advance, Pull, Inbox, Touch, Peek:
	default:
		if !o.Kind.OnConversation() {
			return fmt.Errorf("unknown kind of operation %q", o.Kind)
		}
	}
	switch o.Type {
	case OK, Fail, Info:
	default:
		return fmt.Errorf("unknown outcome (type) %q", o.Type)
	}
	for i := range o.Txn {
		switch o.Txn[i].Part {
		case PartRead, PartWrite, PartAppend, PartIncr:
		default:
			return fmt.Errorf("unknown kind of transaction step %q", o.Txn[i].Part)
		}
	}
	if o.Return < o.Invoke {
		return fmt.Errorf("client %d: an operation returns at %d, before it is invoked at %d", o.Client, o.Return, o.Invoke)
	}
	return nil
}
