package replica

import (
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Effects lists the work that a Core has for its driver. The driver handles the elements of each field in order. It may
// handle the fields in any order, but must publish Statuses first: readers must see that a lease has ended before the
// driver sends a message that allows another replica to lead.
type Effects struct {
	// Supporters lists the stores from which this store must request support (support.Table.Request).
	Supporters []proto.StoreID
	// Messages can be sent at once, without waiting for Log.
	Messages []*internalpb.RaftMessage
	// Log steps are carried out in their order, as Write describes.
	Log []LogStep
	// Apply holds the effects of committed entries, and is empty if its token is 0. The driver commits the Apply steps
	// of this core in the order of Ready, as Write describes. They have no order with those of other cores (I23).
	Apply ApplyStep
	// Ingests have no order with the other effects. The driver reports the end of each with Ingested.
	Ingests []Ingest
	// Snapshots are range snapshots to create and send. The driver reports the end of each with SnapshotSent.
	Snapshots []SendSnapshot
	// Reservations answer ReserveSnapshot.
	Reservations []Reservation
	// Dropped lists the ids of reserved range snapshots that will not be installed. The driver removes their files.
	Dropped []uint64
	// Checkpoints must be handled before Log and Apply.
	Checkpoints []Checkpoint
	// Outcomes answer proposals.
	Outcomes []Outcome
	// Reads answer Read.
	Reads []ReadOutcome
	// Handoffs go to the core that owns the range Handoff.To, which may be this core.
	Handoffs []Handoff
	// Statuses describe the replicas that changed.
	Statuses []Status
	// SlowDisk is true if a tick since the previous Ready found entries overdue on this store's disk
	// (Config.OverdueTicks).
	SlowDisk bool
	// CheckGathered asks the driver to call Core.CheckGathered after a fifth of a tick. Without that call, a write may wait
	// for holdTicks when a follower is slow.
	CheckGathered bool
	// UnsyncedBytes is the size of all log entries in memory that are received or proposed but not yet on the disk.
	UnsyncedBytes int
	// Fatal is the error that has stopped the core; the driver must stop the store. Only one Ready returns it, with all
	// other fields empty.
	Fatal error
}

// LogStep is either a write to the Raft logs or the installation of a range snapshot.
type LogStep struct {
	Token uint64 // for Core.Done
	Batch storage.Batch
	// Sync requires that this step and all steps before it are durable before the driver sends After and calls Done.
	Sync bool
	// After holds messages for other stores. The driver sends them when the step is done.
	After []*internalpb.RaftMessage
	// Install is set if the step installs a range snapshot. Batch is then empty.
	Install *Install
}

// Install replaces a range's data by the SSTables of a range snapshot. The engine removes (excises) the old data and
// ingests the tables in one atomic step (I3).
type Install struct {
	Snapshot                 uint64 // the reservation to which the tables belong
	Range                    proto.RangeID
	ExciseStart, ExciseEnd   []byte        // the engine keys between which old data is removed
	JournalStart, JournalEnd []byte        // the same for the journal
	Local                    storage.Batch // the range's state, hard state and emptied log
}

// ApplyStep is one batch with the effects of committed entries, shared by all ranges of a core.
type ApplyStep struct {
	Token uint64 // for Core.Done; 0: the step is empty
	Batch storage.Batch
}

// SendSnapshot asks the driver to create a range snapshot from a view and to send it. To build the header, the driver
// passes Template and the RangeState of that view to SnapshotHeader.
type SendSnapshot struct {
	Range     proto.RangeID
	ToStore   proto.StoreID
	ToReplica proto.ReplicaID
	Template  *internalpb.RaftMessage // raft's MsgSnap, which SnapshotHeader completes
}

// Reservation answers ReserveSnapshot.
type Reservation struct {
	Snapshot uint64 // the id that was passed to ReserveSnapshot
	Accepted bool
	Reason   string // why the range snapshot was refused
}

// Verdict is the result of a proposal.
type Verdict int

// The verdicts. All but Applied and Unknown mean that the proposal has no effect.
const (
	// Applied means that the proposal took effect, and is in this store's engine.
	Applied Verdict = iota + 1
	// NotLeader means that this replica does not lead, or that the leader changed after the command was evaluated.
	NotLeader
	// StaleEpoch means that the range has split, frozen or merged since the command was evaluated. For a change of the descriptor, it
	// means that the descriptor has changed in any way.
	StaleEpoch
	// QueueFull means that the range or the store cannot take the proposal now, for example because a queue is full or
	// leadership is being transferred. The caller can try again later.
	QueueFull
	// Refused means that the command can never be carried out. Reason says why.
	Refused
	// Unknown means that leadership was lost while the proposal was in the log. It may take effect or not.
	Unknown
)

// Outcome answers a proposal.
type Outcome struct {
	Range    proto.RangeID
	Proposal uint64 // the id that the caller chose for the proposal
	Verdict  Verdict
	Leader   proto.ReplicaID // a hint for NotLeader; 0: not known
	Reason   string          // explains the verdict; may be empty
	// Descriptors holds the range's current descriptor after StaleEpoch or an applied change of membership, and the
	// descriptors of both sides after an applied split.
	Descriptors []*internalpb.Descriptor
}

// ReadOutcome answers a read. If OK is true, every view that is taken from now on holds all entries that were committed
// before the call of Read.
type ReadOutcome struct {
	Range  proto.RangeID
	Read   uint64 // the id that the caller passed to Core.Read
	OK     bool
	Term   uint64          // the term in which the replica led, if OK
	Leader proto.ReplicaID // a hint, if not OK; 0: not known
}

// HandoffKind is a kind of message between the cores of one store.
type HandoffKind int

// The kinds of handoffs, in the order of a split (I6). The left-hand side pauses before the split entry. It asks the
// core of the right-hand side to freeze that range and to wait for the range's log writes (Prepare). When that core has
// answered (Prepared), the left-hand side applies the split. When the batch is in the engine, the right-hand side can
// start (Init).
//
// Overlap is not part of a split. It goes to a replica that must catch up or make way before the store can accept an
// offered range snapshot: see replica.handleOverlap.
//
// The others belong to a merge (I22). The left-hand replica asks the core of the right-hand one to stop it (Retire).
// After the answer (Retired), it removes that replica from the engine, and reports this (Absorbed). Signal carries a
// MergeSignal within the store. Wake goes to a left-hand replica that has missed the merge.
const (
	HandoffPrepare HandoffKind = iota + 1
	HandoffPrepared
	HandoffInit
	HandoffOverlap
	HandoffRetire
	HandoffRetired
	HandoffAbsorbed
	HandoffSignal
	HandoffWake
)

// Handoff is a message from one core of a store to the core that owns To.
type Handoff struct {
	Kind     HandoffKind
	To       proto.RangeID
	From     proto.RangeID
	Replica  proto.ReplicaID // the right-hand side's replica on this store
	Skip     bool            // the split must not create the right-hand side (I6)
	Campaign bool            // HandoffInit only: the new replica starts an election at once
	// Offer and Fits are set in a HandoffOverlap only: the range snapshot, and whether the disk has room for it.
	Offer *internalpb.SnapshotHeader
	Fits  bool
	// Signal is set in a HandoffSignal only.
	Signal *internalpb.RaftMessage
}

// Status describes a replica for readers on other goroutines. Descriptor, AppliedTerm, Applied and Bytes reflect only
// entries whose effects have been written to the engine.
type Status struct {
	Range       proto.RangeID
	Replica     proto.ReplicaID
	Descriptor  *internalpb.Descriptor // nil: not initialised
	Term        uint64
	Leader      proto.ReplicaID // 0: not known
	Leads       bool            // this replica is the leader, and is not being removed
	AppliedTerm uint64          // the term of the last applied entry
	Applied     uint64          // the index of the last applied entry
	Commit      uint64          // raft's commit index
	FirstIndex  uint64          // the first index of the log
	LastIndex   uint64          // the last index of the log
	Bytes       uint64          // the size of the range's data
	LogBytes    uint64          // an estimate of the log's size
	// Quarantined is true if the replica serves nothing (Core.Quarantine). Leads is then false.
	Quarantined bool
	// Removed is true if this store no longer has a replica of the range. All fields but Range are then empty.
	Removed bool
	// LeaderlessTicks counts the ticks since the replica led the range or heard from a leader. A change of this field
	// alone triggers a new Status only every five election timeouts. A replica that was removed while its store was
	// down stays leaderless, because the members no longer send it messages. The driver uses this field to find such
	// replicas, and passes them a Gone message once the placement driver has confirmed their removal.
	LeaderlessTicks int
	// FullDisks is set on a leader when the range refuses new data because too many voters are low on disk space. It
	// lists the stores of those voters. Otherwise it is nil.
	FullDisks []proto.StoreID
	// Past has the range's committed safe points. Unlike the other fields it may be ahead of the engine: it is
	// published before the batch that removes versions is written (I14).
	Past *internalpb.Past
	// Merge is the attempt to merge in which the range is the left-hand side, or nil. Frozen is true if the range is the
	// right-hand side of one, and must serve nothing.
	Merge  *internalpb.Merge
	Frozen bool
	// Start and Version are the range's first key and one of its versions. An uninitialised replica has them from a
	// message. If Version is 0, neither is known.
	Start   []byte
	Version uint64

	// mayLease and promises are the values of replica.mayLease and replica.promises, for use by Status.Leased.
	mayLease bool
	promises promises
}

// Spans records which span each replica of a store holds. All cores of the store share it. Its calls are synchronous
// and do no I/O. SpanTable implements it; a driver with several goroutines puts a lock around the table.
type Spans interface {
	// Set records that the range's replica holds [start, end), and releases the range's claim.
	Set(id proto.RangeID, start, end []byte)
	// Split ends the span of left at key, and assigns the rest of the span to right. If right is 0, no range gets the
	// rest.
	Split(left, right proto.RangeID, key []byte)
	// Merge deletes the span and claim of right, and ends the span of left at end.
	Merge(left, right proto.RangeID, end []byte)
	// Remove deletes the range's span and claim.
	Remove(id proto.RangeID)
	// Claim reserves [start, end) for a range snapshot. If another range holds or claims a part of the span, Claim
	// returns that range and false.
	Claim(id proto.RangeID, start, end []byte) (conflict proto.RangeID, ok bool)
	// Release deletes the range's claim.
	Release(id proto.RangeID)
}
