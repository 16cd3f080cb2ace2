package lifecycle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/kv/client"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has the model's data. It never forgets anything, and knows nothing of ranges, nodes or encryption.
// model_writes.go changes it, and model_backups.go says what backups must hold.

const (
	active    = vipkvpb.TenantPhase_TENANT_PHASE_ACTIVE
	suspended = vipkvpb.TenantPhase_TENANT_PHASE_SUSPENDED
	deleted   = vipkvpb.TenantPhase_TENANT_PHASE_DELETING
)

// tenant is the data under one tenant id. Its name and its client move to another tenant in a replacement.
type tenant struct {
	id     uint32
	domain uint64
	client *client.Client

	state            // the present
	past    []period // each state that the tenant has had, the oldest first
	changes []event  // what a watch from the tenant's creation would deliver

	since       uint64  // reads before this timestamp are refused: the tenant was filled, or took another's place
	source      *tenant // of a clone or a restore
	sourceAt    uint64  // the moment of the source that it began with
	movedFrom   *tenant // the tenant of a lost cluster that it continues
	losses      int     // how many clusters were lost before it was made
	lost        bool    // it existed when its cluster was lost
	imported    bool    // it or one of its sources comes from an export
	successors  []succession
	taken       []string // the names that it has taken by replacing another
	predecessor *tenant  // the one that it has replaced last

	copyOf original // of a clone, a restore, an import or a moved tenant

	recovered  bool                // its streams have epochs that learnEpochs has yet to read
	rotated    bool                // its keys have been rotated
	redactions map[recordID]uint64 // with the timestamp of each
	erasures   []erasure
	repeated   []erasure // by replacements, and by replays that copies may lack; once the history lacks their own time, they may count from the replacement
	barriers   []client.Barrier
	ownHistory time.Duration // SetTenantHistory; 0: that of the cluster
	ownSince   uint64        // when ownHistory was set
}

// succession says which tenant has replaced another, and by when.
type succession struct {
	by *tenant
	at uint64
}

// period is a state, and the timestamp from which it holds.
type period struct {
	from uint64
	state
}

// state is a tenant at one moment.
type state struct {
	name    string
	phase   vipkvpb.TenantPhase
	keep    time.Duration // the default retention
	quota   uint64        // of storage
	role    string        // the key that the tenant's role may read; empty: it has no role
	keys    map[string]item
	streams map[string]stream
}

type item struct {
	value     string
	version   uint64
	expiresMs int64 // 0: never
}

// stream is a value: a change replaces records, and never writes to it.
type stream struct {
	head
	records     []record // up to head.last; those below the floor are truncated
	members     map[string]member
	annotations annotations
	deletedAt   uint64 // 0: the stream exists. Otherwise only head.last counts
}

type head struct {
	epoch       string
	floor, last uint64
	lastVersion uint64
	keep        time.Duration
	keepSet     bool
	memberCount int
}

type record struct {
	seq        uint64
	clientID   string
	body       string
	state      client.RecordState
	version    uint64
	appendedMs int64
	sender     string
	originalMs int64 // 0: none
	marks
}

// recordID identifies a record in a tenant and in all its copies. A new stream may reuse the name and the number.
type recordID struct {
	stream     string
	seq        uint64
	appendedMs int64
}

// change is a client.Change that can be compared.
type change struct {
	kind      client.ChangeKind
	name      string // of the key or the stream
	version   uint64 // 0: unknown, because the call does not return it
	value     string
	expiresMs int64
	record    record
	truncated bool
	floor     uint64
	keep      time.Duration
}

// event is a change, and a timestamp at which it has happened.
type event struct {
	change
	by uint64
}

func newState() state { return state{keys: map[string]item{}, streams: map[string]stream{}} }

func (st state) clone() state {
	st.keys, st.streams = maps.Clone(st.keys), maps.Clone(st.streams)
	return st
}

// settle records that the present state holds from a timestamp on.
func (t *tenant) settle(from uint64) { t.past = append(t.past, period{from, t.state.clone()}) }

// at returns the tenant's state at a timestamp. It is empty before the tenant's creation.
func (t *tenant) at(ts uint64) state {
	for _, e := range slices.Backward(t.past) {
		if e.from <= ts {
			return e.state
		}
	}
	return newState()
}

// keptFrom returns the oldest timestamp that must be readable at the time now. Older ones may be.
func (t *tenant) keptFrom(now uint64) uint64 {
	from := minus(now, history)
	if t.ownHistory != 0 {
		from = min(from, max(t.ownSince, minus(now, t.ownHistory)))
	}
	for _, b := range t.barriers {
		if b.Expires.UnixMilli() > millis(now) {
			from = min(from, b.At)
		}
	}
	return max(from, t.since)
}

// get returns a key unless it is missing, or has expired by a timestamp.
func (st state) get(key string, at uint64) (item, bool) {
	it, ok := st.keys[key]
	if !ok || it.expiresMs != 0 && it.expiresMs <= millis(at) {
		return item{}, false
	}
	return it, true
}

// scan returns the keys in [start, end) that get finds, in order.
func (st state) scan(start, end string, at uint64) (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(st.keys)) {
		if _, ok := st.get(key, at); ok && start <= key && key < end {
			keys = append(keys, key)
		}
	}
	return keys
}

// stream returns a stream unless it is missing or deleted.
func (st state) stream(name string) (stream, bool) {
	if s, ok := st.streams[name]; ok && s.deletedAt == 0 {
		return s, true
	}
	return stream{head: head{floor: 1}}, false
}

// streamNames returns the names of the streams that exist, in order.
func (st state) streamNames() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(st.streams)), func(name string) bool { return st.streams[name].deletedAt != 0 })
}

// readable returns the records from the floor on.
func (s stream) readable() []record { return s.records[len(s.records)-int(s.last+1-s.floor):] }

// lines describes all that can be read at a timestamp, for comparisons.
func (st state) lines(at uint64) (lines []string) {
	for _, key := range st.scan(keysStart, keysEnd, at) {
		lines = append(lines, keyLine(key, st.keys[key]))
	}
	for _, name := range st.streamNames() {
		lines = append(lines, fmt.Sprintf("%s: %v", name, st.streams[name].head))
		for _, r := range st.streams[name].readable() {
			lines = append(lines, fmt.Sprintf("%s: %v", name, r))
		}
		for _, user := range st.streams[name].users() {
			lines = append(lines, memberLine(name, user, st.streams[name].asOwner(st.streams[name].members[user])))
		}
		lines = append(lines, st.streams[name].annotations.lines(name, st.streams[name].floor)...)
	}
	return lines
}

func (r record) id(stream string) recordID { return recordID{stream, r.seq, r.appendedMs} }

func keyLine(key string, it item) string {
	return fmt.Sprintf("%s = %q, version %d, expires %d", key, it.value, it.version, it.expiresMs)
}

func (h head) String() string {
	return fmt.Sprintf("floor %d, last %d at %d, epoch %x, keep %v (set: %t), %d members",
		h.floor, h.last, h.lastVersion, h.epoch, h.keep, h.keepSet, h.memberCount)
}

func (r record) String() string {
	return fmt.Sprintf("record %d %q, %v, version %d, client id %q, appended %d by %q, original time %d, %+v",
		r.seq, r.body, r.state, r.version, r.clientID, r.appendedMs, r.sender, r.originalMs, r.marks)
}

// domainText returns the id of the tenant's keys, as reports and backup commands write it.
func (t *tenant) domainText() string { return fmt.Sprintf("%016x", t.domain) }

func (t *tenant) String() string { return fmt.Sprintf("%s#%d", t.name, t.id) }

// millis returns the time of a timestamp, in milliseconds since 1970.
func millis(ts uint64) int64 { return proto.Timestamp(ts).Physical() }

// minus returns the timestamp that lies a duration before ts.
func minus(ts uint64, d time.Duration) uint64 {
	return ts - uint64(proto.MakeTimestamp(d.Milliseconds(), 0))
}
