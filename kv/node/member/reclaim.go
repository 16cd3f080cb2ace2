package member

import (
	"context"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// peak is the largest size that a replica has had since its last compaction. epochVersion is the range's
// Epoch.Version at the last check. A split changes it.
type peak struct {
	bytes, epochVersion uint64
	// waiting is the replica's descriptor if it was worth a compaction at the last check, and has not had one since.
	waiting *internalpb.Descriptor
	// inherited is set if the replica is a part of a range that split while it waited for a compaction.
	inherited bool
}

// reclaimBytesMin is the least amount of deleted data that is worth a compaction while disk space is not low.
const reclaimBytesMin = 4 << 20

// shrunkReplicas returns the replicas that are worth compacting: those that have shrunk by more than half of their peak
// size, and by more than reclaimBytesMin. While disk space is low, shrinking by more than an eighth is enough. It also
// updates c.peaks.
func (c *collector) shrunkReplicas() (shrunk []*replica.Status) {
	diskLow, peaks := c.diskIsLow(), map[proto.RangeID]peak{}
	var waiting []*internalpb.Descriptor
	for _, p := range c.peaks {
		if p.waiting != nil {
			waiting = append(waiting, p.waiting)
		}
	}
	c.store.Statuses(func(st *replica.Status) bool {
		if st.Descriptor == nil {
			return true
		}
		before := c.peaks[st.Range]
		p := peak{bytes: max(before.bytes, st.Bytes), inherited: before.inherited,
			epochVersion: st.Descriptor.GetEpoch().GetVersion()}
		if p.epochVersion != before.epochVersion {
			// A split shrinks a range but frees no space, so the peak starts anew. On a low disk the peak is kept: data
			// may have been deleted as well, and a needless compaction is the smaller risk.
			if !diskLow {
				p.bytes = st.Bytes
			}
			p.inherited = slices.ContainsFunc(waiting, func(d *internalpb.Descriptor) bool {
				return keys.Within(st.Descriptor.Start, d.Start, d.End)
			})
		}
		shrunkBy := p.bytes - st.Bytes
		if p.inherited || diskLow && shrunkBy > p.bytes/8 ||
			shrunkBy > max(p.bytes/2, reclaimBytesMin) {
			p.waiting, shrunk = st.Descriptor, append(shrunk, st)
		}
		peaks[st.Range] = p
		return true
	})
	c.peaks = peaks
	slices.SortFunc(shrunk, byRange)
	return shrunk
}

// storeBytes returns the total size of the store's replicas.
func (c *collector) storeBytes() (total uint64) {
	c.store.Statuses(func(st *replica.Status) bool {
		total += st.Bytes
		return true
	})
	return total
}

// Compactions wait until the store has not shrunk for reclaimQuiet, or since the previous check if checks are further
// apart. The first check after reclaimDelayMax ends the wait in any case.
const (
	reclaimQuiet    = 5 * time.Second
	reclaimDelayMax = 10 * time.Minute
)

// reclaimDelay delays compactions while deletions go on. Otherwise they would copy data that is about to be deleted.
// It watches the whole store, because a compaction of one replica also rewrites tables of the neighbouring ones.
type reclaimDelay struct {
	lastBytes  uint64 // the store's size at the previous check
	shrankAtMs int64  // the latest check at which the store had shrunk
	noWaitAtMs int64  // the latest check at which no compaction had to wait
}

// check records a check, and reports whether compactions must wait. due tells whether any replica is worth one.
func (d *reclaimDelay) check(storeBytes uint64, due bool, nowMs int64) (wait bool) {
	if storeBytes < d.lastBytes {
		d.shrankAtMs = nowMs
	}
	d.lastBytes = storeBytes
	if due && nowMs-d.shrankAtMs < reclaimQuiet.Milliseconds() &&
		nowMs-d.noWaitAtMs < reclaimDelayMax.Milliseconds() {
		return true
	}
	d.noWaitAtMs = nowMs
	return false
}

// reclaim frees the disk space of deleted data. It compacts the replicas that have shrunk. It also compacts their raft
// logs, because the deleted data passed through these logs. The engine would not do this by itself on a full disk: it
// starts compactions only when new data arrives, and a node with a full disk accepts no new data.
func (c *collector) reclaim(ctx context.Context) error {
	shrunk := c.shrunkReplicas()
	wait := c.delay.check(c.storeBytes(), len(shrunk) > 0, c.monotonicMs())
	if wait && !c.diskIsLow() {
		return nil
	}
	for _, st := range shrunk {
		if c.hasRoomFor(st.Bytes) {
			lower, upper := keys.DataSpan(st.Descriptor.Start, st.Descriptor.End)
			if err := c.compact(ctx, lower, upper); err != nil {
				return err
			}
			c.peaks[st.Range] = peak{bytes: st.Bytes, epochVersion: st.Descriptor.Epoch.Version}
		}
		if c.hasRoomFor(st.LogBytes) {
			lower, upper := keys.LocalSpan(st.Range)
			if err := c.compact(ctx, lower, upper); err != nil {
				return err
			}
		}
	}
	return nil
}

// compact compacts a span of engine keys, and then rests. The engine's pauses are subtracted twice: they are not work,
// and they count towards the rest.
func (c *collector) compact(ctx context.Context, lower, upper []byte) error {
	begun := c.monotonicMs()
	paused, err := c.engine.Compact(ctx, engine.Span{Start: lower, End: upper}, !c.diskIsLow())
	if err != nil {
		return err
	}
	workedMs := c.monotonicMs() - begun - paused.Milliseconds()
	return c.wait.Sleep(ctx, min(max(0, c.rest(workedMs)-paused), roundPauseMax))
}

// hasRoomFor reports whether the disk has room for a compaction that writes this many bytes. The compaction may use
// most of the disk's reserve, but must leave an eighth of it free. hasRoomFor returns true if the size of the disk is
// unknown.
func (c *collector) hasRoomFor(bytes uint64) bool {
	disk := c.store.Space()
	return disk.TotalBytes == 0 || disk.FreeBytes >= bytes+disk.ReserveBytes/8
}
