package spill

import (
	"encoding/binary"
	"errors"
	"io"
	"syscall"

	"github.com/minio/minlz"
)

// A run is a sequence of items, each after its length. Its groups are ordered by name. Each has its name, its entries, and an
// empty item. The run is cut into blocks. Each is compressed, and is an entry of a Spool.

const blockBytes = 32 << 10

// extent is a part of a Spool.
type extent struct{ from, to int64 }

type runWriter struct {
	spool             *Spool
	from              int64
	block, compressed []byte
	err               error // the first one; later writes do nothing
}

func newRunWriter(s *Spool) *runWriter {
	return &runWriter{spool: s, from: s.End(), block: make([]byte, 0, blockBytes)}
}

func (w *runWriter) writeItem(item []byte) {
	var length [binary.MaxVarintLen64]byte
	w.write(binary.AppendUvarint(length[:0], uint64(len(item))))
	w.write(item)
}

func (w *runWriter) write(b []byte) {
	for len(b) > 0 && w.err == nil {
		n := min(len(b), blockBytes-len(w.block))
		if w.block, b = append(w.block, b[:n]...), b[n:]; len(w.block) == blockBytes {
			w.writeBlock()
		}
	}
}

func (w *runWriter) writeBlock() {
	written := w.spool.written
	if w.compressed, w.err = minlz.Encode(w.compressed, w.block, minlz.LevelFastest); w.err != nil {
		return
	}
	if _, w.err = w.spool.Write(w.compressed); w.err == nil && w.spool.written > written {
		w.err = Wrap(w.spool.checkHalfIsFree())
	}
	w.block = w.block[:0]
}

func (w *runWriter) finish() (extent, error) {
	if len(w.block) > 0 && w.err == nil {
		w.writeBlock()
	}
	return extent{w.from, w.spool.End()}, w.err
}

// checkHalfIsFree fails if the file is larger than the space that it leaves. The import's other files need that, and so may a node.
func (s *Spool) checkHalfIsFree() error {
	var disk syscall.Statfs_t
	if syscall.Fstatfs(int(s.file.Fd()), &disk) != nil || disk.Blocks == 0 { // the writes will show whether there is space
		return nil
	}
	if uint64(disk.Bavail)*uint64(disk.Bsize) < uint64(s.written) {
		return errors.New("it would take more than half of the free space")
	}
	return nil
}

type runReader struct {
	number int    // of the run
	name   string // of the group whose entries come next

	spool         *Spool
	rest          extent // the blocks after block
	block, unread []byte // unread is the end of block
}

// readItem returns the next item in new memory, or io.EOF at the end of the run.
func (r *runReader) readItem() ([]byte, error) {
	length, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, err
	}
	item := make([]byte, length)
	for rest := item; len(rest) > 0; {
		if err := r.fill(); err != nil {
			return nil, Wrap(err)
		}
		n := copy(rest, r.unread)
		rest, r.unread = rest[n:], r.unread[n:]
	}
	return item, nil
}

func (r *runReader) ReadByte() (c byte, err error) {
	if err = r.fill(); err == nil {
		c, r.unread = r.unread[0], r.unread[1:]
	}
	return c, err
}

// fill reads the next block if nothing is unread.
func (r *runReader) fill() (err error) {
	if len(r.unread) > 0 {
		return nil
	} else if r.rest.from == r.rest.to {
		return io.EOF
	}
	var compressed []byte
	if compressed, r.rest.from, err = r.spool.Read(r.rest.from, nil); err != nil {
		return err
	}
	r.block, err = minlz.Decode(r.block, compressed)
	r.unread = r.block
	return Wrap(err)
}
