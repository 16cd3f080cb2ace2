package mvcc

import (
	"encoding/binary"

	"github.com/vipkv/vipkv/proto"
)

// Most streams get few records in ten minutes. Their windows have no index, and the leader keeps them as byte strings,
// which cost the garbage collector nothing. The encoding never leaves the memory of its process.

const (
	// smallWindowIDs is the number of ids up to which a window is searched linearly, and can be flattened.
	smallWindowIDs = 64
	// smallWindowBlocks is the same for id blocks.
	smallWindowBlocks = 4
	// flatCheckpoints is the number of checkpoints that a flat window keeps. That is enough to undo one command.
	flatCheckpoints = 2
)

// Empty reports whether the window has nothing worth keeping.
func (w *Window) Empty() bool { return w.version == 0 && len(w.recent.versions) == 0 }

// Reset empties the window, and keeps the memory of its slices.
func (w *Window) Reset() {
	*w = Window{ids: w.ids[:0], blocks: w.blocks[:0], checkpoints: w.checkpoints[:0]}
}

// Flatten appends the encoding of a stream's window to b. ok is false if the window is empty, large, or of a plain key.
func (w *Window) Flatten(b []byte) (_ []byte, ok bool) {
	if w.version == 0 || len(w.ids) > smallWindowIDs || len(w.blocks) > smallWindowBlocks {
		return b, false
	}
	numbers := func(all ...uint64) {
		for _, n := range all {
			b = binary.AppendUvarint(b, n)
		}
	}
	checkpoints := w.checkpoints[max(0, len(w.checkpoints)-flatCheckpoints):] // the last has w.version
	numbers(w.first, uint64(len(checkpoints)), uint64(len(w.blocks)))
	for _, c := range checkpoints {
		numbers(uint64(c.version), c.last)
	}
	for _, block := range w.blocks {
		numbers(block.first, uint64(block.count), uint64(block.newest), uint64(block.version), uint64(block.size))
	}
	return (&idBlock{ids: w.ids}).append(b), true
}

// Restore replaces the window by the one that Flatten has encoded.
func (w *Window) Restore(flat []byte) {
	next := func() uint64 {
		n, size := binary.Uvarint(flat)
		flat = flat[size:]
		return n
	}
	w.Reset()
	w.first = next()
	checkpoints, blocks := next(), next()
	for range checkpoints {
		w.setVersion(proto.Timestamp(next()), next())
	}
	for range blocks {
		w.blocks = append(w.blocks, idBlock{
			first: next(), count: int(next()), newest: int64(next()), version: proto.Timestamp(next()), size: int(next())})
	}
	ids := idBlock{ids: w.ids}
	if len(flat) > 0 && ids.parse(flat) != nil { // the times of the ids go backwards, which a block cannot express
		w.Reset()
		return
	}
	w.ids, w.filled = ids.ids, true
}
