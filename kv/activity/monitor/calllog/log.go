// Package calllog keeps a node's failed and slow calls for a week.
//
// Each pair of a tenant and a gRPC code has a queue with a budget of its own. So a tenant's routine conflicts do not displace its
// timeouts, and no tenant displaces the calls of one that has logged fewer.
//
// The log is needed most when quorums or disks fail. So it is not replicated, and Add and List use only memory. Run copies it to
// a file, from which the next process reads it.
package calllog

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sort"
	"sync"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto/callinfo"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/engine"
)

const (
	// A queue takes burst calls at once, and then one a second. If more than activeMax queues are offered calls, they share the
	// budget of that many equally.
	burst     = 200
	activeMax = 500
	// Logging a call takes CPU time that an overloaded node lacks, and an overload fails the calls of all tenants at once. So the
	// queues of an overloaded node share overloadRate calls a second, of which each gets at least one.
	overloadRate = 100

	queueCallsMax = 1000
	nodeCallsMax  = 100_000
	dayMs         = 24 * 3_600_000
	keepMs        = 7 * dayMs
)

// Config configures a Log. All fields are required.
type Config struct {
	FS     engine.FS
	Path   string
	NowMs  func() int64 // the clock of TimedCall.TimeMs
	Logger *slog.Logger
	// Overloaded reports whether the node sheds calls. It must be cheap.
	Overloaded func() bool
}

// Key names a queue.
type Key struct {
	Tenant uint32
	Code   string
}

// Entry is a logged call, with the fields by which List selects. It is immutable.
type Entry struct {
	ID      callinfo.ID
	TraceID string
	TimeMs  int64
	TookUs  uint64 // in the client and the node
	Slow    bool
	encoded []byte // takes a fraction of the message's memory
}

func newEntry(call *vipkvpb.TimedCall) *Entry {
	encoded, _ := gproto.Marshal(call) // its texts come from constants and from decoded messages, so they are valid
	return &Entry{callinfo.ParseID(call.CallId), call.TraceId, call.TimeMs, call.ClientUs + call.TotalUs, call.Slow, encoded}
}

func (e *Entry) decode() *vipkvpb.TimedCall {
	call := &vipkvpb.TimedCall{}
	_ = gproto.Unmarshal(e.encoded, call) // see newEntry
	return call
}

type queue struct {
	entries   []*Entry  // the oldest first; elements are never overwritten, so a copy of the slice needs no lock
	paidUntil time.Time // when the budget will be whole again
	second    int64     // the last one in which the queue was offered a call
	taken     int       // the calls that it took in that second
	skipped   uint64    // since the last entry
}

// Log is safe for concurrent use.
type Log struct {
	cfg    Config
	loaded chan struct{} // closed when Run has read the file
	added  chan struct{} // capacity 1

	mu struct { // never held across I/O
		sync.Mutex
		queues  map[Key]*queue
		total   int      // entries in all queues
		unsaved []*Entry // at most nodeCallsMax; if it is that long, some are missing

		second               int64
		active, activeBefore int // the queues that were offered calls in that second, and in the one before
	}
}

// New returns an empty log.
func New(cfg Config) *Log {
	l := &Log{cfg: cfg, loaded: make(chan struct{}), added: make(chan struct{}, 1)}
	l.mu.queues = map[Key]*queue{}
	return l
}

// Add logs the result of describe, and reports whether it has. It does not if the budget is spent, or if a recent attempt of the
// same call has ended with the same code. That case allocates nothing. If slow is set, only a slow attempt counts as such.
func (l *Log) Add(key Key, id callinfo.ID, slow bool, describe func() *vipkvpb.TimedCall) bool {
	skipped, ok := l.spend(key, id, slow)
	if !ok {
		return false
	}
	call := describe()
	call.Skipped = skipped
	e := newEntry(call)
	l.mu.Lock()
	q := l.queueLocked(key)
	l.setLocked(q, append(q.entries, e))
	l.shrinkLocked()
	if len(l.mu.unsaved) < nodeCallsMax {
		l.mu.unsaved = append(l.mu.unsaved, e)
	}
	l.mu.Unlock()
	wait.Signal(l.added)
	return true
}

// spend takes one call from a queue's budget, and returns how many it has refused since the last one.
func (l *Log) spend(key Key, id callinfo.ID, slow bool) (skipped uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q, now := l.queueLocked(key), time.Now()
	if q.paidUntil.Before(now) {
		q.paidUntil = now
	}
	active := l.countActiveLocked(q, now.Unix())
	if q.paidUntil.Sub(now) > (burst-1)*time.Second || q.taken*active >= overloadRate && l.cfg.Overloaded() {
		q.skipped++
		return 0, false
	}
	if slices.ContainsFunc(newest(q.entries, burst), func(e *Entry) bool { return e.ID == id && (e.Slow || !slow) }) {
		return 0, false
	}
	price := time.Second * time.Duration(max(active, activeMax)) / activeMax
	skipped, q.skipped, q.taken, q.paidUntil = q.skipped, 0, q.taken+1, q.paidUntil.Add(price)
	return skipped, true
}

// countActiveLocked notes that q is offered a call, and returns the number of such queues in a second.
func (l *Log) countActiveLocked(q *queue, second int64) int {
	m := &l.mu
	if second == m.second+1 {
		m.activeBefore, m.active = m.active, 0
	} else if second != m.second {
		m.activeBefore, m.active = 0, 0
	}
	if q.second != second {
		m.active, q.taken = m.active+1, 0
	}
	m.second, q.second = second, second
	return max(m.active, m.activeBefore)
}

func newest(entries []*Entry, n int) []*Entry { return entries[max(len(entries)-n, 0):] }

func (l *Log) queueLocked(key Key) *queue {
	if l.mu.queues[key] == nil {
		l.mu.queues[key] = &queue{}
	}
	return l.mu.queues[key]
}

func (l *Log) setLocked(q *queue, entries []*Entry) {
	entries = newest(entries, queueCallsMax)
	l.mu.total += len(entries) - len(q.entries)
	q.entries = entries
}

// shrinkLocked cuts the longest queues to one length if the log is full. It frees a tenth, so that this is rare.
func (l *Log) shrinkLocked() {
	if l.mu.total <= nodeCallsMax {
		return
	}
	length := sort.Search(queueCallsMax, func(length int) bool {
		total := 0
		for _, q := range l.mu.queues {
			total += min(len(q.entries), length+1)
		}
		return total > nodeCallsMax*9/10
	})
	for _, q := range l.mu.queues {
		l.setLocked(q, slices.Clone(newest(q.entries, length)))
	}
}

// expire drops the calls that are older than keepMs, and the empty queues whose budget is whole.
func (l *Log) expire() {
	sinceMs := l.cfg.NowMs() - keepMs
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, q := range l.mu.queues {
		l.setLocked(q, slices.DeleteFunc(slices.Clone(q.entries), func(e *Entry) bool { return e.TimeMs < sinceMs }))
		if len(q.entries) == 0 && q.paidUntil.Before(time.Now()) {
			delete(l.mu.queues, key)
		}
	}
}

// List returns up to limit matching calls of a tenant, or of all for tenant 0, the newest first. It waits until Run has read the file.
func (l *Log) List(ctx context.Context, tenant uint32, limit int, match func(Key, *Entry) bool) (calls []*vipkvpb.TimedCall, _ error) {
	select {
	case <-l.loaded:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	queues := map[Key][]*Entry{}
	l.mu.Lock()
	for key, q := range l.mu.queues {
		if tenant == 0 || key.Tenant == tenant {
			queues[key] = q.entries
		}
	}
	l.mu.Unlock()
	var found []*Entry
	byKey := func(a, b Key) int { return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Code, b.Code)) }
	for _, key := range slices.SortedFunc(maps.Keys(queues), byKey) { // calls with equal times must keep their order
		entries, enough := queues[key], len(found)+limit
		for i := len(entries) - 1; i >= 0 && len(found) < enough; i-- {
			if match(key, entries[i]) {
				found = append(found, entries[i])
			}
		}
	}
	slices.SortStableFunc(found, func(a, b *Entry) int { return cmp.Or(cmp.Compare(b.TimeMs, a.TimeMs), cmp.Compare(b.TookUs, a.TookUs)) })
	for _, e := range found[:min(len(found), limit)] {
		calls = append(calls, e.decode())
	}
	return calls, nil
}
