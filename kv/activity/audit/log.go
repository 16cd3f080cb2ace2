package audit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/act"
	"github.com/vipkv/vipkv/proto/version"
	"github.com/vipkv/vipkv/proto/wait"
)

const (
	pendingMax   = 16384 // records that wait for the disk; further ones are counted as lost
	batchMax     = 1000  // records in one write, append or page
	writeTimeout = 5 * time.Second
	// mendTimeout is how long a change that mends the cluster waits for a slow disk.
	mendTimeout = time.Second
	retryPause  = time.Second
)

// Config configures a Log. All fields are required.
type Config struct {
	Node proto.NodeID
	Dir  Dir
	Key  Key
	// Start holds the details of the run's first record, such as the program's version.
	Start      map[string]string
	Keep       time.Duration // the retention of the node's stream
	Now        func() time.Time
	Logger     *slog.Logger
	Registerer prometheus.Registerer

	ClusterVersion version.Source
}

// Log writes the records of one run of a node. It is safe for concurrent use.
type Log struct {
	cfg                 Config
	run                 int64
	keep                atomic.Int64  // a time.Duration
	wakeWrite, wakeCopy chan struct{} // capacity 1

	// Owned by Run.
	file   string
	offset int64

	mu struct { // never held across I/O
		sync.Mutex
		counter  *counter
		routines *routines
		seq      uint64 // of the newest record
		mac      string
		pending  [][]byte      // the newest records, which are not synced yet
		lost     uint64        // records that found pending full, since the last record that said so
		written  []byte        // the newest synced record
		copied   []byte        // the newest record that is known to be in the stream
		err      error         // of the last write
		changed  chan struct{} // closed and replaced when written, copied or err changes
	}
}

// Open begins a run. It reads the newest file and writes nothing, so a node with a full disk still starts.
func Open(cfg Config) (*Log, error) {
	last, err := cfg.Dir.last(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("read the audit files in %s: %w", cfg.Dir.Path, err)
	}
	l := &Log{cfg: cfg, run: max(cfg.Now().UnixMilli(), last.Run+1),
		wakeWrite: make(chan struct{}, 1), wakeCopy: make(chan struct{}, 1)}
	l.SetKeep(cfg.Keep)
	l.mu.counter, l.mu.routines, l.mu.changed = newCounter(), newRoutines(), make(chan struct{})
	l.addLocked(Record{Time: cfg.Now(), Kind: act.Node, Act: "Start", After: last, Details: cfg.Start}, true)
	cfg.Registerer.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "vipkv_audit_unwritten_records",
		Help: "Audit records that wait for the node's disk."}, func() float64 {
		l.mu.Lock()
		defer l.mu.Unlock()
		return float64(len(l.mu.pending))
	}))
	return l, nil
}

// addLocked adds a record to the chain, and returns its seq, or 0 if there is no room. Half of the room is kept for
// important records.
func (l *Log) addLocked(r Record, important bool) uint64 {
	if n := len(l.mu.pending); n >= pendingMax || !important && n >= pendingMax/2 {
		l.mu.lost += max(1, r.Repeats)
		return 0
	}
	l.mu.seq++
	r.Node, r.ID, r.Prev = uint64(l.cfg.Node), ID{l.run, l.mu.seq}, l.mu.mac
	var line []byte
	line, l.mu.mac = l.cfg.Key.seal(r)
	l.mu.pending = append(l.mu.pending, line)
	wait.Signal(l.wakeWrite)
	return l.mu.seq
}

// Record is an act.Sink.
func (l *Log) Record(a act.Act) {
	now, routine := l.cfg.Now(), isRoutine(a) && l.cfg.ClusterVersion.Open(version.Corrections)
	l.mu.Lock()
	defer l.mu.Unlock()
	if routine && l.mu.routines.add(a, now) || !routine && l.mu.counter.add(a, now) {
		l.addLocked(recordOf(a, now), a.Of != 0)
	}
}

// Begin records that a change is about to run, and waits until the record is synced (I1). If that fails, the change
// must not run. If mends is true, Begin never fails, and the record waits in memory until the disk takes it. The
// result is the value for Act.Of of the outcome, also after an error.
func (l *Log) Begin(ctx context.Context, a act.Act, mends bool) (uint64, error) {
	a.Outcome = act.Started
	l.mu.Lock()
	seq := l.addLocked(recordOf(a, l.cfg.Now()), mends)
	l.mu.Unlock()
	timeout := writeTimeout
	if mends {
		timeout = mendTimeout
	}
	err := errors.New("too many records wait for the disk")
	if seq != 0 {
		err = l.await(ctx, timeout, func() bool { return l.mu.seq-uint64(len(l.mu.pending)) >= seq })
	}
	if err == nil || mends {
		return seq, nil
	}
	return seq, status.Errorf(codes.FailedPrecondition, "nothing was changed, because node %d cannot write its audit "+
		"record: %v; free space on its disk, or name another node in --endpoints", l.cfg.Node, err)
}

// await waits until done, which is called under the lock, returns true. It fails if a write fails meanwhile.
func (l *Log) await(ctx context.Context, timeout time.Duration, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for first := true; ; first = false {
		l.mu.Lock()
		ok, err, changed := done(), l.mu.err, l.mu.changed
		l.mu.Unlock()
		if ok {
			return nil
		}
		if err != nil && !first {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("the disk is too slow: %w", ctx.Err())
		}
	}
}

func (l *Log) notifyLocked() {
	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// Run writes records until ctx ends. Then it writes the open counts and a last record.
func (l *Log) Run(ctx context.Context) error {
	tick := time.NewTicker(retryPause)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-l.wakeWrite:
		case <-tick.C:
			l.sumUp(false)
		case <-ctx.Done():
		}
		l.flush()
	}
	l.sumUp(true)
	l.Record(act.Act{Kind: act.Node, Name: "Stop"})
	l.flush()
	return nil
}

// sumUp adds the records that count repeats and losses.
func (l *Log) sumUp(all bool) {
	now := l.cfg.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range append(l.mu.counter.due(now, all), l.mu.routines.due(now, all)...) {
		l.addLocked(r, false)
	}
	if lost := l.mu.lost; lost > 0 && l.mu.err == nil {
		l.mu.lost = 0
		l.addLocked(Record{Time: now, Kind: act.Node, Act: "LoseRecords", Repeats: lost}, true)
	}
}

// catchUp adds the records of the tenants that wait to be named, and returns the id of the newest record.
func (l *Log) catchUp() ID {
	now := l.cfg.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.routines.hurry()
	for _, r := range l.mu.routines.due(now, false) {
		l.addLocked(r, false)
	}
	return ID{l.run, l.mu.seq}
}

// flush writes the pending records, until none is left or a write fails.
func (l *Log) flush() {
	for {
		l.mu.Lock()
		batch := slices.Clone(l.mu.pending[:min(len(l.mu.pending), batchMax)])
		first := ID{l.run, l.mu.seq - uint64(len(l.mu.pending)) + 1}
		l.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		if l.file == "" || l.offset >= fileBytes {
			l.file, l.offset = fileName(first), 0
		}
		end, err := l.cfg.Dir.write(l.file, l.offset, batch)
		l.mu.Lock()
		failedBefore := l.mu.err != nil
		if l.mu.err = err; err == nil {
			l.offset, l.mu.written = end, batch[len(batch)-1]
			l.mu.pending = slices.Delete(l.mu.pending, 0, len(batch))
		}
		l.notifyLocked()
		l.mu.Unlock()
		if err != nil {
			if !failedBefore {
				l.cfg.Logger.Error("cannot write audit records; only changes that mend the cluster are allowed", "error", err)
			}
			return
		}
		wait.Signal(l.wakeCopy)
	}
}

// progress returns the newest synced record and the newest copied one.
func (l *Log) progress() (written, copied []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.written, l.mu.copied
}

// idOf returns the id in a line, or the zero ID.
func idOf(line []byte) ID {
	r, _ := Parse(line)
	return r.ID
}
