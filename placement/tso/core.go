package tso

import (
	"errors"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/fault"
)

const (
	// logicalMax is the number of timestamps in one millisecond.
	logicalMax = 1 << proto.TimestampLogicalBits

	// DefaultWindowMs is how far the saved bound lies ahead of the cluster's time. When the leader changes, timestamps
	// jump forward by up to about this much.
	DefaultWindowMs = 3000
	// CountMax is the most timestamps that one call may take. All timestamps of a block have the same physical part.
	CountMax = logicalMax - 1
	// headroomMs is the minimum distance between the next timestamp and a new bound. It matters right after a failover,
	// when timestamps start above the old bound and are thus ahead of the cluster's time. It is much smaller than the
	// window, so that repeated failovers do not push timestamps far into the future.
	headroomMs = 8
)

// ErrSuperseded means that a later Start or Stop has ended the incarnation. The result of the incarnation's load or
// save is ignored.
var ErrSuperseded = errors.New("the oracle was started or stopped again meanwhile")

// phase is the state of the current incarnation.
type phase uint8

const (
	stopped   phase = iota // no incarnation
	loading                // waits for the saved bound
	firstSave              // waits until its first bound is saved
	serving                // hands out timestamps
)

// PendingSave describes one write of the bound. Like any write, it needs an MVCC timestamp, which is Version. Version
// is below the new bound and above all timestamps taken so far, and is never handed out to a caller.
type PendingSave struct {
	Generation uint64 // the incarnation that writes
	Term       uint64 // that incarnation's term of leadership
	BoundMs    int64  // the new bound
	Version    proto.Timestamp
}

// Core is one node's oracle as a state machine without clock, locks or I/O. Times are in
// milliseconds since 1970; nowMs is the cluster's time, which Clock keeps.
type Core struct {
	windowMs int64 // how far ahead of the time bounds are saved

	generation  uint64 // identifies the incarnation; grows whenever one begins or ends
	term        uint64 // leadership term of the current or last incarnation; set by Start
	phase       phase
	retiredTerm uint64 // Start refuses terms up to this one; raised by Stop

	// physical and logical are the next free timestamp. They never go back, not even when a new incarnation begins.
	physical int64 // milliseconds since 1970
	logical  int64 // the counter within that millisecond
	// bound is the highest bound of this incarnation whose save was acknowledged (I1), or 0 before the first.
	bound  int64
	saving bool // a save is in flight; there is at most one
}

// NewCore returns a stopped core that saves bounds windowMs ahead of the time.
func NewCore(windowMs int64) *Core {
	return &Core{windowMs: windowMs}
}

// Start begins an incarnation for a term of leadership. The caller then loads the saved bound and passes it to Loaded.
func (c *Core) Start(term uint64) (generation uint64, err error) {
	if term <= c.retiredTerm || (c.phase != stopped && term <= c.term) {
		return 0, fmt.Errorf("start the oracle in term %d: %w", term, ErrSuperseded)
	}
	c.generation++
	c.term, c.phase, c.saving = term, loading, false
	// c.physical is not reset, so that the version of a save whose outcome is unknown is never reused.
	c.bound = 0
	return c.generation, nil
}

// Loaded receives the bound that the caller has loaded, which is 0 in a new cluster. It returns the incarnation's first
// save, which the caller must carry out (I2).
func (c *Core) Loaded(generation uint64, boundMs, nowMs int64) (PendingSave, error) {
	if generation != c.generation || c.phase != loading {
		return PendingSave{}, ErrSuperseded
	}
	c.physical, c.logical = max(nowMs, boundMs+1, c.physical+1), 1
	c.phase, c.saving = firstSave, true
	return PendingSave{
		Generation: generation, Term: c.term,
		BoundMs: c.nextBound(nowMs), Version: proto.MakeTimestamp(c.physical, 0),
	}, nil
}

// Saved records that a save has succeeded. The core starts serving after its first successful save.
func (c *Core) Saved(s PendingSave) error {
	if s.Generation != c.generation || !c.saving {
		return ErrSuperseded
	}
	c.saving, c.phase = false, serving
	c.bound = max(c.bound, s.BoundMs)
	return nil
}

// SaveFailed records that a save has failed or that its outcome is unknown. A serving core continues below its old
// bound.
func (c *Core) SaveFailed(s PendingSave) {
	if s.Generation == c.generation {
		c.saving = false
	}
}

// Abort ends an incarnation that failed to start. The same term may start again.
func (c *Core) Abort(generation uint64) {
	if generation == c.generation && c.phase != serving {
		c.phase, c.saving = stopped, false
		c.generation++
	}
}

// Stop ends an incarnation of this term or an earlier one. Earlier terms can never start again. This term can, which is
// safe because the new incarnation loads a bound above all timestamps handed out so far.
func (c *Core) Stop(term uint64) {
	if term > 0 {
		c.retiredTerm = max(c.retiredTerm, term-1)
	}
	if c.phase == stopped || c.term > term {
		return
	}
	c.phase, c.saving = stopped, false
	c.generation++
}

// Serving returns the term and generation of the incarnation. ok says whether it hands out timestamps.
func (c *Core) Serving() (term, generation uint64, ok bool) {
	return c.term, c.generation, c.phase == serving
}

// Take takes count consecutive timestamps, 1 to CountMax. If they do not fit below the bound it takes nothing and ok
// is false; a higher bound must be saved first.
func (c *Core) Take(count uint32, nowMs int64) (first proto.Timestamp, ok bool) {
	if c.phase != serving || count == 0 || count > CountMax {
		return 0, false
	}
	physical, logical := c.next(int64(count), nowMs)
	// Leave the last millisecond below the bound for the Versions of saves, so that they too normally stay below the
	// saved bound. This is only a margin: no invariant depends on it (see Extend).
	if physical >= c.bound-1 {
		fault.Reached("oracle-save-late")
		return 0, false
	}
	c.physical, c.logical = physical, logical+int64(count)
	return proto.MakeTimestamp(physical, logical), true
}

// next returns the start of the next block of count timestamps. The block starts at nowMs if nowMs lies after the
// previous block and below the bound. Otherwise the block directly follows the previous block (I3). The second case
// occurs for calls in the same millisecond, after a failover, and when the save of a higher bound is late.
func (c *Core) next(count, nowMs int64) (physical, logical int64) {
	physical, logical = c.physical, c.logical
	fault.Sometimes("oracle-clock-behind", nowMs < physical)
	if nowMs > physical && nowMs < c.bound-1 {
		return nowMs, 0
	}
	if logical+count > logicalMax {
		return physical + 1, 0
	}
	return physical, logical
}

// nextBound returns the bound to save at nowMs.
func (c *Core) nextBound(nowMs int64) int64 { return max(nowMs+c.windowMs, c.physical+headroomMs) }

// Extend returns the next save if one is due and none is in flight. A save is due when the bound is at most half a
// window ahead of nowMs, or at most headroomMs/2 ahead of the next timestamp. If force is true, a save is due at once.
// The caller sets force when Bound.Members has changed, or after a correction.
func (c *Core) Extend(nowMs int64, force bool) (PendingSave, bool) {
	if c.phase != serving || c.saving {
		return PendingSave{}, false
	}
	if !force && c.bound > max(nowMs+c.windowMs/2, c.physical+headroomMs/2) {
		return PendingSave{}, false
	}
	// Each save uses up one timestamp, as its Version. That timestamp is always below the new bound, but after very
	// many failed saves it may reach the old bound. This does not break I1, because the timestamp is never handed out.
	physical, logical := c.next(1, nowMs)
	c.physical, c.logical, c.saving = physical, logical+1, true
	return PendingSave{
		Generation: c.generation, Term: c.term,
		BoundMs: c.nextBound(nowMs), Version: proto.MakeTimestamp(physical, logical),
	}, true
}
