package engine

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/google/btree"

	"github.com/vipkv/vipkv/proto/storage"
)

// frame holds one batch as bytes on a MemDisk: a commit, an ingest, or a block of a checkpoint. A frame is immutable,
// because the tree refers to its bytes. To simulate damage, the disk replaces the frame with a damaged copy.
//
//	batch length (4) | CRC-32C of the next two fields (4) | durable bytes of the log at the time of the write (8) | batch
//
// The third field distinguishes corruption from a write torn by a crash. A crash can tear only frames that are not
// durable yet. So if a later frame records that a bad frame was already durable, the bad frame is corrupt.
type frame []byte

const frameHeader = 16 // the bytes before the batch

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) } // crc32 caches it

// newFrame returns the frame for a batch. durable is the number of bytes of the log that are synced at this time.
func newFrame(durable int, payload []byte) frame {
	f := make(frame, frameHeader+len(payload))
	binary.LittleEndian.PutUint32(f, uint32(len(payload)))
	binary.LittleEndian.PutUint64(f[8:], uint64(durable))
	copy(f[frameHeader:], payload)
	binary.LittleEndian.PutUint32(f[4:], crc32.Checksum(f[8:], castagnoli()))
	return f
}

// intact reports whether the length and the checksum are right.
func (f frame) intact() bool {
	if len(f) < frameHeader || int(binary.LittleEndian.Uint32(f)) != len(f)-frameHeader {
		return false
	}
	return binary.LittleEndian.Uint32(f[4:]) == crc32.Checksum(f[8:], castagnoli())
}

func (f frame) durableBytes() int { return int(binary.LittleEndian.Uint64(f[8:])) }

func (f frame) batch() (storage.Batch, error) { return storage.Decode(f[frameHeader:]) }

// memLog holds the bytes of a MemDisk: a checkpoint, and the log of the steps after it.
type memLog struct {
	base        []frame // the checkpoint, which is durable
	log         []frame
	synced      int // log[:synced] is durable
	bytes       int // the size of log in bytes
	syncedBytes int // the size of log[:synced] in bytes
}

// append adds a step to the log, without a sync.
func (l *memLog) append(payload []byte) frame {
	f := newFrame(l.syncedBytes, payload)
	l.log = append(l.log, f)
	l.bytes += len(f)
	return f
}

// appendHalf adds the first half of a step's frame to the log, as a failed write does.
func (l *memLog) appendHalf(payload []byte) {
	f := newFrame(l.syncedBytes, payload)
	l.log = append(l.log, f[:len(f)/2])
	l.bytes += len(f) / 2
}

func (l *memLog) sync() { l.synced, l.syncedBytes = len(l.log), l.bytes }

// blockBytes is the size of a block of a checkpoint.
const blockBytes = 4096

// checkpoint replaces the old checkpoint and the log by the content of the tree. It first checks all old frames, so
// that damage is reported instead of being silently overwritten.
func (l *memLog) checkpoint(t *btree.BTreeG[item]) error {
	for _, fs := range [][]frame{l.base, l.log} {
		for _, f := range fs {
			if !f.intact() {
				return fmt.Errorf("checkpoint: %w: a block's checksum is wrong", ErrCorrupt)
			}
		}
	}
	l.base = nil
	var block storage.Batch
	flush := func() {
		if block.SizeBytes() > 0 {
			l.base = append(l.base, newFrame(0, block.Bytes()))
			block.Reset()
		}
	}
	t.Ascend(func(i item) bool {
		block.Set(i.key, i.value)
		if block.SizeBytes() >= blockBytes {
			flush()
		}
		return true
	})
	flush()
	l.log, l.bytes = nil, 0
	l.sync()
	return nil
}

// recover reads the checkpoint and the log into the tree, and drops a torn end of the log.
func (l *memLog) recover(t *btree.BTreeG[item]) error {
	for i, f := range l.base {
		if err := replay(t, f); err != nil {
			return fmt.Errorf("block %d of the checkpoint: %w", i, err)
		}
	}
	at := 0 // the offset of f in the log, in bytes
	for i, f := range l.log {
		if f.intact() {
			if err := replay(t, f); err != nil {
				return fmt.Errorf("step %d of the log: %w", i, err)
			}
			at += len(f)
			continue
		}
		for _, later := range l.log[i+1:] {
			if later.intact() && later.durableBytes() > at {
				return fmt.Errorf("step %d of the log was damaged after its sync: %w", i, ErrCorrupt)
			}
		}
		l.log = l.log[:i:i]
		break
	}
	l.bytes = at
	l.sync()
	return nil
}

func replay(t *btree.BTreeG[item], f frame) error {
	if !f.intact() {
		return fmt.Errorf("%w: its checksum is wrong", ErrCorrupt)
	}
	b, err := f.batch()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	applyBatch(t, &b)
	return nil
}

// tear keeps the first keepBytes unsynced bytes. A frame that is cut in the middle has zeros after the cut. The frames
// after it are lost, or, if reordered is true, are still on the disk.
func (l *memLog) tear(keepBytes int, reordered bool) {
	for i, f := range l.log[l.synced:] {
		if keepBytes >= len(f) {
			keepBytes -= len(f)
			continue
		}
		end := l.synced + i
		if keepBytes > 0 {
			torn := make(frame, len(f))
			copy(torn, f[:keepBytes])
			l.log[end] = torn
			end++
		}
		if !reordered || keepBytes == 0 {
			l.log = l.log[:end:end]
		}
		break
	}
	l.bytes = 0
	for _, f := range l.log {
		l.bytes += len(f)
	}
	l.sync() // all bytes that survived the crash are durable
}

// rot flips a bit in the checkpoint or in the log. In the log it chooses only among the frames that the last intact
// synced frame records as durable. If it damaged a newer frame, recovery would mistake the damage for a torn write.
// pick(n) chooses a number below n.
func (l *memLog) rot(pick func(n int) int) bool {
	durableBytes := 0
	for _, f := range slices.Backward(l.log[:l.synced]) {
		if f.intact() { // a crash may have left a torn frame, which recovery ignores
			durableBytes = f.durableBytes()
			break
		}
	}
	at, eligible := 0, 0
	for eligible < len(l.log) && at+len(l.log[eligible]) <= durableBytes {
		at += len(l.log[eligible])
		eligible++
	}
	if len(l.base)+eligible == 0 {
		return false
	}
	frames := l.base
	i := pick(len(l.base) + eligible)
	if i >= len(l.base) {
		frames, i = l.log, i-len(l.base)
	}
	damaged := append(frame(nil), frames[i]...)
	bit := pick(8 * (len(damaged) - frameHeader))
	damaged[frameHeader+bit/8] ^= 1 << (bit % 8)
	frames[i] = damaged
	return true
}
