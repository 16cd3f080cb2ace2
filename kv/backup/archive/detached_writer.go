package archive

import (
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pieceAgeMax is the most work that the crash of a slow backup loses.
const pieceAgeMax = 10 * time.Second

// FullWriter stores the frames of a detached part. It must not be used after an error of Add or Flush.
type FullWriter struct {
	// Keys stores the keys of each answer for Part, before Add.
	Keys *KeysWriter
	Part *Part

	archive *Archive
	state   checkpoint // includes the pending frames, but not their piece
	pending []byte
	unsaved time.Duration // the work since the last piece
}

// ResumeFull returns a writer that continues a detached part from its last piece, if it has any. If the error is Unusable,
// the part cannot be finished.
func (a *Archive) ResumeFull(ctx context.Context, p *Part) (_ *FullWriter, err error) {
	id := p.FullID()
	w := &FullWriter{archive: a, Part: new(*p), state: checkpoint{FullID: id, Keys: p.Keys, Sections: []extent{{Section: frame.Keys}}}}
	if done, err := a.store.Has(ctx, id.name(doneSuffix)); err != nil {
		return nil, err
	} else if done {
		last, err := a.readDone(ctx, id)
		if err != nil {
			return nil, err
		}
		w.state = *last
		return w, nil
	}
	if err := w.findCheckpoint(ctx); err != nil {
		return nil, err
	}
	w.state.Attempts = append(w.state.Attempts, attempt{w.state.pieces(), rand.Uint64()})
	w.Part.Keys = slices.Clone(w.state.Keys)
	if w.Keys, err = a.NewWriter(p.Run.Cluster, p.To).Keys(ctx, Tip{Newest: w.Part}); err != nil {
		return nil, err
	}
	w.Keys.stored = slices.Clone(w.Part.Keys)
	return w, w.Keys.Damage
}

// findCheckpoint takes the state from the last piece that has a cursor.
func (w *FullWriter) findCheckpoint(ctx context.Context) error {
	sizes, err := w.archive.listPieces(ctx, w.state.FullID)
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(sizes))) {
		if p, err := w.archive.readPiece(ctx, w.state.FullID, name); err != nil {
			return err
		} else if len(p.Cursor) > 0 {
			w.state = *p.checkpoint
			w.state.Stored += sizes[name]
			return w.archive.checkPieces(ctx, &w.state)
		}
	}
	return nil
}

// Cursor returns the cursor for the next read. more is false once the part has all its frames.
func (w *FullWriter) Cursor() (cursor []byte, more bool) {
	return w.state.Cursor, w.section().Section != frame.Description
}

// Progress returns the work of all attempts so far.
func (w *FullWriter) Progress() FullProgress { return w.state.FullProgress }

func (w *FullWriter) section() *extent { return &w.state.Sections[len(w.state.Sections)-1] }

// Add appends the frames of an answer. took is the time since the previous one.
func (w *FullWriter) Add(ctx context.Context, resp *vipkvpb.ReadBackupResponse, took time.Duration) error {
	s := &w.state
	for _, f := range resp.Frames {
		if f.Section != w.section().Section {
			if err := w.Flush(ctx); err != nil {
				return err
			}
			s.Sections = append(s.Sections, extent{Section: f.Section})
		}
		w.pending, s.Bytes, s.Cursor = protowire.AppendBytes(w.pending, f.Sealed), s.Bytes+int64(len(f.Sealed)), nil
		w.section().Frames++
	}
	s.Rows, s.RowBytes, s.Cursor = s.Rows+resp.Rows, s.RowBytes+resp.RowBytes, resp.Cursor
	s.TookMs += took.Round(time.Millisecond).Milliseconds()
	if w.unsaved += took; len(w.pending) < objectBytes && w.unsaved < pieceAgeMax {
		return nil
	}
	return w.storePiece(ctx) // also without frames, because a long search may find no rows
}

// Flush stores the pending frames, so that another writer continues after them.
func (w *FullWriter) Flush(ctx context.Context) error {
	if len(w.pending) == 0 {
		return nil
	}
	return w.storePiece(ctx)
}

func (w *FullWriter) storePiece(ctx context.Context) error {
	name := w.state.piece(w.state.pieces())
	w.section().Pieces++
	content, err := w.encode()
	if err != nil {
		return err
	}
	w.state.Stored, w.pending, w.unsaved = w.state.Stored+int64(len(content)), content[:0], 0
	return w.archive.store.Put(ctx, name, content)
}

// encode returns an object with the state and the pending frames. It overwrites w.pending.
func (w *FullWriter) encode() ([]byte, error) {
	w.state.Keys = w.Part.Keys
	line, err := json.Marshal(&w.state)
	content := slices.Insert(w.pending, 0, slices.Concat(make([]byte, headerBytes), line, []byte("\n"))...)
	copy(content, header(Format, content[headerBytes:]))
	return content, err
}

// Commit makes a part count that has all its frames. now is a timestamp from after the last read.
func (w *FullWriter) Commit(ctx context.Context, now proto.Timestamp) error {
	if err := w.Flush(ctx); err != nil {
		return err
	}
	if err := w.archive.checkPieces(ctx, &w.state); err != nil {
		return err
	}
	w.state.Finished = now
	content, err := w.encode()
	if err != nil {
		return err
	}
	return w.archive.putOnce(ctx, w.state.name(doneSuffix), content)
}

// Unusable reports whether an error says that an object is missing or damaged, so that a retry cannot help.
func Unusable(err error) bool { return unusable(err) }
