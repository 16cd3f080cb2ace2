package proto

import "fmt"

// RangeID identifies a range. The placement driver allocates range ids and never reuses one.
type RangeID uint64

// ReplicaID identifies one copy of a range, and serves as its id in Raft. A copy that is removed and added again to the
// same store gets a new id. Each new replica of a range has a greater id than the earlier ones.
type ReplicaID uint64

// StoreID identifies the data of one disk. It is written to that disk when the node joins the cluster.
type StoreID uint64

// NodeID identifies a process. Currently each node has exactly one store, and the two have the same id.
type NodeID uint64

// TenantID identifies a customer's isolated space. Tenant 0 is the system.
type TenantID uint32

// SystemTenant owns the cluster's metadata, such as the lists of nodes and tenants, the state of the timestamp oracle,
// and the tenants' wrapped encryption keys.
const SystemTenant TenantID = 0

// SystemRange is the range that holds the keys of SystemTenant. It is created at bootstrap and never split.
const SystemRange RangeID = 1

// FirstUserRange is the second range of a new cluster. Until its first split, it holds all keys outside SystemRange.
const FirstUserRange RangeID = 2

// Timestamp is a point in time, issued by the timestamp oracle. Its high bits are the physical part, in milliseconds
// since 1970. Its low TimestampLogicalBits bits are the logical part, a counter within that millisecond. Zero means "no
// timestamp".
type Timestamp uint64

// TimestampLogicalBits is the width of the counter in a Timestamp: 262,144 timestamps a millisecond.
const TimestampLogicalBits = 18

// MakeTimestamp combines a physical part in milliseconds and a logical part.
func MakeTimestamp(physicalMillis int64, logical int64) Timestamp {
	return Timestamp(uint64(physicalMillis)<<TimestampLogicalBits | uint64(logical))
}

// Physical returns the physical part: milliseconds since 1970.
func (t Timestamp) Physical() int64 { return int64(t >> TimestampLogicalBits) }

// Logical returns the logical part: the counter.
func (t Timestamp) Logical() int64 { return int64(t & (1<<TimestampLogicalBits - 1)) }

func (t Timestamp) String() string { return fmt.Sprintf("%d.%d", t.Physical(), t.Logical()) }
