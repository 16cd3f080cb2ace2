package raftstore

import (
	"errors"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// snapshotChunkBytes is the size of one chunk of a table, before compression.
const snapshotChunkBytes = 256 << 10

// Export encodes the data of a range snapshot with the state s, from view, as SSTables of about tableBytes each. It
// cuts the tables into chunks, and calls send with each chunk, in order, and with the number of uncompressed bytes sent
// so far. It returns the total number of uncompressed bytes.
func Export(view storage.Reader, s *internalpb.RangeState, tableBytes int64,
	send func(c *internalpb.SnapshotChunk, total uint64) error) (total uint64, err error) {
	x := &exporter{send: send}
	x.enc, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithWindowSize(snapshotChunkBytes))
	if err != nil {
		return 0, fmt.Errorf("create a zstd encoder: %w", err)
	}
	for lower, upper := range keys.EngineSpans(replica.HeldSpan(s)) {
		if err := x.walk(view, lower, upper, tableBytes); err != nil {
			return x.total, err
		}
	}
	return x.total, x.send(&internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_End{
		End: &internalpb.SnapshotEnd{Tables: x.tables}}}, x.total)
}

// heldBytes returns the size of the keys and values in a range snapshot with the state s.
func heldBytes(view storage.Reader, s *internalpb.RangeState) (size uint64, err error) {
	lower, upper := keys.DataSpan(replica.HeldSpan(s))
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return 0, err
	}
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		size += uint64(len(k) + len(v))
	}
	return size, it.Close()
}

// exporter is the io.Writer to which the engine.TableWriter writes. It hashes, compresses and sends the bytes in
// chunks. It holds only the current chunk and the table's index in memory.
type exporter struct {
	send      func(*internalpb.SnapshotChunk, uint64) error
	enc       *zstd.Encoder
	buf       []byte         // the current chunk, before compression
	sum       *xxhash.Digest // the checksum of the current table
	tableSize uint64         // bytes of the current table sent so far, before compression
	total     uint64         // bytes of all tables sent so far, before compression
	tables    uint32         // the number of complete tables
}

// walk writes a span of engine keys into tables, and starts a new table whenever one reaches tableBytes.
func (x *exporter) walk(view storage.Reader, lower, upper []byte, tableBytes int64) (err error) {
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	var w *engine.TableWriter
	defer func() {
		if w != nil {
			w.Abort()
		}
	}()
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		if w == nil {
			x.sum, x.tableSize = xxhash.New(), 0
			w = engine.NewTableWriter(x)
		}
		if err := w.Set(k, v); err != nil {
			return err
		}
		if w.Size() >= tableBytes {
			if err := x.finishTable(w); err != nil {
				return err
			}
			w = nil
		}
	}
	if w != nil {
		err := x.finishTable(w)
		w = nil
		return err
	}
	return nil
}

func (x *exporter) finishTable(w *engine.TableWriter) error {
	if _, err := w.Finish(); err != nil {
		return err
	}
	if err := x.flush(); err != nil {
		return err
	}
	x.tables++
	return x.send(&internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_TableEnd{
		TableEnd: &internalpb.TableEnd{Bytes: x.tableSize, Xxhash64: x.sum.Sum64()}}}, x.total)
}

// Write implements io.Writer for the table writer.
func (x *exporter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		take := min(len(p), snapshotChunkBytes-len(x.buf))
		x.buf = append(x.buf, p[:take]...)
		p = p[take:]
		if len(x.buf) == snapshotChunkBytes {
			if err := x.flush(); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

// flush compresses the buffered bytes and sends them as one chunk.
func (x *exporter) flush() error {
	if len(x.buf) == 0 {
		return nil
	}
	_, _ = x.sum.Write(x.buf) // a digest never fails
	x.tableSize += uint64(len(x.buf))
	x.total += uint64(len(x.buf))
	packed := x.enc.EncodeAll(x.buf, make([]byte, 0, x.enc.MaxEncodedSize(len(x.buf)))) // the stream keeps it
	x.buf = x.buf[:0]
	return x.send(&internalpb.SnapshotChunk{Kind: &internalpb.SnapshotChunk_Data{Data: packed}}, x.total)
}

// Importer writes the tables of one range snapshot to files and verifies the size and checksum of each.
type Importer struct {
	fs     engine.FS
	prefix string // the common prefix of the files' paths
	dec    *zstd.Decoder
	buf    []byte
	tables []string // the paths of the files created so far

	// The table that is being received. file is nil between two tables.
	file engine.File
	sum  *xxhash.Digest
	size uint64
}

// NewImporter returns an Importer for files whose paths begin with prefix. The caller must call Close.
func NewImporter(fs engine.FS, prefix string) (*Importer, error) {
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(64<<20))
	if err != nil {
		return nil, fmt.Errorf("create a zstd decoder: %w", err)
	}
	return &Importer{fs: fs, prefix: prefix, dec: dec}, nil
}

// Add handles the next chunk after the header. After the last chunk it returns true: all tables are then durable.
func (t *Importer) Add(chunk *internalpb.SnapshotChunk) (complete bool, err error) {
	switch k := chunk.Kind.(type) {
	case *internalpb.SnapshotChunk_Data:
		if t.buf, err = t.dec.DecodeAll(k.Data, t.buf[:0]); err != nil {
			return false, fmt.Errorf("decompress a chunk: %w", err)
		}
		return false, t.write(t.buf)
	case *internalpb.SnapshotChunk_PlainData:
		t.buf = append(t.buf[:0], k.PlainData...) // a file may change what it writes
		return false, t.write(t.buf)
	case *internalpb.SnapshotChunk_TableEnd:
		return false, t.finishTable(k.TableEnd)
	case *internalpb.SnapshotChunk_End:
		if t.file != nil || int(k.End.Tables) != len(t.tables) {
			return false, fmt.Errorf("received %d of %d tables", len(t.tables), k.End.Tables)
		}
		return true, nil
	}
	return false, errors.New("unknown kind of snapshot chunk")
}

// Close frees the Importer and returns the paths of all files, including an incomplete one.
func (t *Importer) Close() (tables []string) {
	t.dec.Close()
	if t.file != nil {
		_ = t.file.Close() // the file is incomplete, and the caller removes it
	}
	return t.tables
}

func (t *Importer) write(p []byte) error {
	if t.file == nil {
		path := fmt.Sprintf("%s-%d.sst", t.prefix, len(t.tables))
		f, err := engine.CreateFile(t.fs, path)
		if err != nil {
			return fmt.Errorf("create a table: %w", err)
		}
		t.file, t.sum, t.size = engine.SyncGradually(f), xxhash.New(), 0
		t.tables = append(t.tables, path)
	}
	_, _ = t.sum.Write(p) // a digest never fails
	t.size += uint64(len(p))
	if _, err := t.file.Write(p); err != nil {
		return fmt.Errorf("write a table: %w", err)
	}
	return nil
}

func (t *Importer) finishTable(end *internalpb.TableEnd) error {
	if t.file == nil {
		return errors.New("received the end of a table before any of its data")
	}
	f := t.file
	t.file = nil
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("finish a table: %w", err)
	}
	if t.size != end.Bytes || t.sum.Sum64() != end.Xxhash64 {
		return errors.New("a received table has the wrong size or checksum")
	}
	return nil
}
