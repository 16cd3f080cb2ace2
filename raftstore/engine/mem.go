package engine

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
)

// MemDisk is the disk of an in-memory engine, and outlives the engine. It holds a checkpoint and a log of the steps
// since then, as bytes with checksums. A step is one atomic write: a commit or an ingest. The disk knows which part of
// the log is synced, so that a crash can lose or tear the rest. It can also be full (SetRoom), fail (FailAfter), and
// corrupt stored bits (Rot). A MemDisk has no goroutine and no randomness: the same calls give the same bytes.
type MemDisk struct {
	mu      sync.RWMutex
	stored  memLog
	live    *btree.BTreeG[item] // the current state of the open engine
	shared  *btree.BTreeG[item] // a clone of live that readers share; each write resets it to nil
	engine  *memEngine          // the open engine, or nil
	ingests uint64              // the number of ingests, for Metrics

	freeBytes       int   // the free space in bytes; negative: no limit
	injectedErr     error // the error of the operation that FailAfter has chosen
	opsUntilFailure int   // counts down to the operation that fails; 0: none will
}

const (
	memDegree = 6 // the B-tree's degree; small, because a write after NewView copies tree nodes
	// A checkpoint replaces the log once the log has stepsMax steps or logBytesMax bytes.
	stepsMax    = 1024
	logBytesMax = 4 << 20
)

// NewMemDisk returns an empty disk without a size limit.
func NewMemDisk() *MemDisk { return &MemDisk{freeBytes: -1} }

func newTree() *btree.BTreeG[item] {
	return btree.NewG(memDegree, func(a, b item) bool { return keys.Compare(a.key, b.key) < 0 })
}

// Unsynced returns the number of atomic steps that are not durable yet.
func (d *MemDisk) Unsynced() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.stored.log) - d.stored.synced
}

// UnsyncedBytes returns the number of bytes that are not durable yet.
func (d *MemDisk) UnsyncedBytes() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.stored.bytes - d.stored.syncedBytes
}

// Crash cuts the power. The disk keeps all synced steps and the first keepSteps unsynced ones. An open engine and its
// views return ErrClosed from now on. Crash panics unless 0 <= keepSteps <= Unsynced().
func (d *MemDisk) Crash(keepSteps int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if keepSteps < 0 || keepSteps > len(d.stored.log)-d.stored.synced {
		panic(fmt.Sprintf("crash keeps %d of %d unsynced steps",
			keepSteps, len(d.stored.log)-d.stored.synced))
	}
	n := 0
	for _, f := range d.stored.log[d.stored.synced : d.stored.synced+keepSteps] {
		n += len(f)
	}
	d.crashLocked(n, false)
}

// CrashTorn cuts the power in the middle of a write. The disk keeps all synced steps and the first keepBytes unsynced
// bytes, so the last step may be torn. If reordered is true and a step is torn, the steps after it are on the disk as
// well, as if the disk had written its sectors in another order.
func (d *MemDisk) CrashTorn(keepBytes int, reordered bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.crashLocked(keepBytes, reordered)
}

func (d *MemDisk) crashLocked(keepBytes int, reordered bool) {
	d.stored.tear(keepBytes, reordered)
	if d.engine != nil {
		d.engine.closed = true
	}
	d.detachEngineLocked()
}

func (d *MemDisk) detachEngineLocked() { d.engine, d.live, d.shared = nil, nil, nil }

// SetRoom sets the free space in bytes. Negative: no limit. A write that does not fit fails with ErrDiskFull, which
// becomes the engine's fatal error (I5). OpenMem fails with ErrDiskFull if the free space is 0.
func (d *MemDisk) SetRoom(bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.freeBytes = bytes
}

// FailAfter makes the n-th write or sync from now fail with err, which also fails the engine. If n is 1, the next
// operation fails; if n is 0, none does.
func (d *MemDisk) FailAfter(n int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opsUntilFailure, d.injectedErr = n, err
}

// Rot simulates bit rot: it flips one bit of the durable bytes. pick(n) must return a number in [0, n), and selects the
// bit. The engine finds the damage, and returns ErrCorrupt, when it next replaces the checkpoint or opens the disk. Rot
// returns false and does nothing if there are no bytes to damage.
func (d *MemDisk) Rot(pick func(n int) int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored.rot(pick)
}

// readerLocked returns the current state as a tree that later writes do not change.
func (d *MemDisk) readerLocked() *btree.BTreeG[item] {
	if d.shared == nil {
		d.shared = d.live.Clone()
	}
	return d.shared
}

// memEngine is an Engine on a MemDisk.
type memEngine struct {
	disk   *MemDisk
	fs     FS
	closed bool  // guarded by disk.mu
	failed error // guarded by disk.mu; the fatal error (I5)
}

// OpenMem opens an engine on d. It returns ErrLocked if another engine is open on d, ErrCorrupt if bytes on the disk
// are damaged, and ErrDiskFull if the disk has no free space. Of the options, it uses only o.FS, which holds the tables
// to ingest. The default for o.FS is an empty file system in memory.
func OpenMem(d *MemDisk, o Options) (Engine, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.engine != nil {
		return nil, ErrLocked
	}
	if d.freeBytes == 0 {
		return nil, fmt.Errorf("open: %w", ErrDiskFull)
	}
	if o.FS == nil {
		o.FS = MemFS()
	}
	d.live = newTree()
	if err := d.stored.recover(d.live); err != nil {
		d.detachEngineLocked()
		return nil, fmt.Errorf("open: %w", err)
	}
	d.engine = &memEngine{disk: d, fs: o.FS}
	return d.engine, nil
}

// errLocked returns the error of a closed or failed engine, or nil.
func (e *memEngine) errLocked() error {
	if e.closed {
		return ErrClosed
	}
	return e.failed
}

func (e *memEngine) Commit(b *storage.Batch, sync bool) error {
	d := e.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := e.errLocked(); err != nil {
		return err
	}
	if err := checkBatch(b); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	return e.stepLocked(b, sync)
}

// stepLocked writes one step. If sync is set, it makes this step and all earlier ones durable.
func (e *memEngine) stepLocked(b *storage.Batch, sync bool) error {
	d := e.disk
	if b.SizeBytes() > 0 {
		if err := d.writeLocked(b); err != nil {
			return e.failLocked(err)
		}
	}
	if !sync {
		return nil
	}
	if err := d.injectFaultLocked(); err != nil {
		return e.failLocked(err)
	}
	d.stored.sync()
	if len(d.stored.log) < stepsMax && d.stored.bytes < logBytesMax {
		return nil
	}
	if err := d.stored.checkpoint(d.live); err != nil {
		return e.failLocked(err)
	}
	return nil
}

// failLocked makes err the engine's fatal error (I5). The disk does not change any more.
func (e *memEngine) failLocked(err error) error {
	e.failed = fmt.Errorf("%w: %w", ErrFailed, classify(err))
	return e.failed
}

// writeLocked appends b to the log as one frame, and applies b to the live tree. If the write fails, half of the frame
// is left in the log.
func (d *MemDisk) writeLocked(b *storage.Batch) error {
	size := frameHeader + b.SizeBytes()
	err := d.injectFaultLocked()
	if err == nil && d.freeBytes >= 0 && d.freeBytes < size {
		err = ErrDiskFull
	}
	if err != nil {
		d.stored.appendHalf(b.Bytes())
		return err
	}
	// The tree gets slices of the frame, not of b, because the caller may reuse b.
	f := d.stored.append(b.Bytes())
	if d.freeBytes >= 0 {
		d.freeBytes = max(0, d.freeBytes-size)
	}
	framed, decodeErr := f.batch()
	if decodeErr != nil {
		return decodeErr
	}
	d.shared = nil
	applyBatch(d.live, &framed)
	return err
}

// injectFaultLocked counts a write or sync, and returns the error of FailAfter if this is the chosen one.
func (d *MemDisk) injectFaultLocked() error {
	if d.opsUntilFailure == 0 {
		return nil
	}
	if d.opsUntilFailure--; d.opsUntilFailure > 0 {
		return nil
	}
	return d.injectedErr
}

func applyBatch(t *btree.BTreeG[item], b *storage.Batch) {
	for op := range b.Ops {
		switch op.Kind {
		case storage.OpSet:
			t.ReplaceOrInsert(item{op.Key, op.Value})
		case storage.OpDelete:
			t.Delete(item{key: op.Key})
		case storage.OpDeleteRange:
			deleteSpan(t, Span{op.Key, op.Value})
		}
	}
}

func deleteSpan(t *btree.BTreeG[item], s Span) {
	if keys.Compare(s.Start, s.End) >= 0 {
		return
	}
	var gone []item
	t.AscendRange(item{key: s.Start}, item{key: s.End}, func(i item) bool {
		gone = append(gone, i)
		return true
	})
	for _, i := range gone {
		t.Delete(i)
	}
}

func (e *memEngine) Get(key []byte) ([]byte, error) {
	e.disk.mu.RLock()
	defer e.disk.mu.RUnlock()
	if err := e.errLocked(); err != nil {
		return nil, err
	}
	return getItem(e.disk.live, key)
}

func getItem(t *btree.BTreeG[item], key []byte) ([]byte, error) {
	i, ok := t.Get(item{key: key})
	if !ok {
		return nil, storage.ErrNotFound
	}
	return append(make([]byte, 0, len(i.value)), i.value...), nil
}

func (e *memEngine) NewIter(o storage.IterOptions) (storage.Iter, error) {
	e.disk.mu.Lock()
	defer e.disk.mu.Unlock()
	if err := e.errLocked(); err != nil {
		return nil, err
	}
	return newMemIter(e.disk.readerLocked(), o), nil
}

func (e *memEngine) NewView() storage.View {
	e.disk.mu.Lock()
	defer e.disk.mu.Unlock()
	if e.errLocked() != nil {
		return &memView{e: e}
	}
	return &memView{e: e, tree: e.disk.readerLocked()}
}

// Compact does nothing, because deleted data takes no space in the tree.
func (e *memEngine) Compact(context.Context, Span, bool) (time.Duration, error) {
	e.disk.mu.RLock()
	defer e.disk.mu.RUnlock()
	return 0, e.errLocked()
}

func (e *memEngine) IngestAndExcise(ctx context.Context, in Ingest) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	p, err := planIngest(ctx, e.fs, in, true)
	if err != nil {
		return fmt.Errorf("ingest: %w", err)
	}
	var b storage.Batch
	b.DeleteRange(p.span.Start, p.span.End)
	if p.second.Start != nil {
		b.DeleteRange(p.second.Start, p.second.End)
	}
	for _, t := range p.tables {
		for _, i := range t.items {
			b.Set(i.key, i.value)
		}
	}
	if in.Local != nil {
		b.Append(in.Local)
	}
	if err := e.ingest(&b); err != nil {
		return err
	}
	return removeFiles(e.fs, in.Tables)
}

// ingest writes an ingest as one batch, and syncs it together with all earlier steps.
func (e *memEngine) ingest(b *storage.Batch) error {
	d := e.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := e.errLocked(); err != nil {
		return err
	}
	if err := e.stepLocked(b, true); err != nil {
		return fmt.Errorf("ingest: %w", err)
	}
	d.ingests++
	return nil
}

func (e *memEngine) ShrinkCache(int) {} // it has no cache

func (e *memEngine) Metrics() Metrics {
	e.disk.mu.RLock()
	defer e.disk.mu.RUnlock()
	return Metrics{Ingests: e.disk.ingests}
}

func (e *memEngine) Close() error {
	d := e.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if e.closed {
		return ErrClosed
	}
	e.closed = true
	if e.failed == nil {
		d.stored.sync()
	}
	d.detachEngineLocked()
	return nil
}

// memView is a storage.View on a tree that does not change.
type memView struct {
	e    *memEngine
	tree *btree.BTreeG[item] // nil after Close, or if the engine was closed or had failed at NewView
}

func (v *memView) check() error {
	v.e.disk.mu.RLock()
	defer v.e.disk.mu.RUnlock()
	if err := v.e.errLocked(); err != nil {
		return err
	}
	if v.tree == nil {
		return ErrClosed
	}
	return nil
}

func (v *memView) Get(key []byte) ([]byte, error) {
	if err := v.check(); err != nil {
		return nil, err
	}
	return getItem(v.tree, key)
}

func (v *memView) NewIter(o storage.IterOptions) (storage.Iter, error) {
	if err := v.check(); err != nil {
		return nil, err
	}
	return newMemIter(v.tree, o), nil
}

func (v *memView) Close() error {
	v.tree = nil
	return nil
}
