package archive

import (
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// pieceAgeMax is the most work that the crash of a slow backup loses.
const pieceAgeMax = 10 * time.Second

// FullWriter stores the frames of a detached part, or of one of its spans. It must not be used after an error of Add or Flush.
// The writers of different spans may be used at the same time.
type FullWriter struct {
	*fullShared
	state   checkpoint // includes the pending frames, but not their piece
	pending []byte
	unsaved time.Duration // the work since the last piece
	spans   []*FullWriter
}

// fullShared is what the writers of one part have in common.
type fullShared struct {
	archive *Archive

	mu      sync.Mutex // held while new keys are stored
	keys    *KeysWriter
	part    *Part
	total   FullProgress
	counted time.Time // total has the spans' time up to here
}

// ResumeFull returns a writer that continues a detached part from its last piece, if it has any. If the error is Unusable,
// the part cannot be finished.
func (a *Archive) ResumeFull(ctx context.Context, p *Part) (_ *FullWriter, err error) {
	id := p.FullID()
	w := &FullWriter{fullShared: &fullShared{archive: a, part: new(*p)},
		state: checkpoint{FullID: id, Keys: p.Keys, Sections: []extent{{Section: frame.Keys}}}}
	if done, err := a.store.Has(ctx, id.name(doneSuffix)); err != nil {
		return nil, err
	} else if done {
		last, err := a.readDone(ctx, id)
		if err != nil {
			return nil, err
		}
		w.state, w.total = *last, last.FullProgress
		return w, nil
	}
	sizes, err := a.listPieces(ctx, id)
	if err != nil {
		return nil, err
	}
	names := slices.Sorted(maps.Keys(sizes))
	if err := w.resume(ctx, names, sizes); err != nil {
		return nil, err
	}
	w.part.Keys, w.total = slices.Clone(w.state.Keys), w.state.FullProgress
	if err := w.resumeSpans(ctx, names, sizes); err != nil {
		return nil, err
	}
	if w.keys, err = a.NewWriter(p.Run.Cluster, p.To).Keys(ctx, Tip{Newest: w.part}); err != nil {
		return nil, err
	}
	w.keys.stored = slices.Clone(w.part.Keys)
	return w, w.keys.Damage
}

// resume begins an attempt after the writer's last piece that has a cursor or a plan. names has the sorted keys of sizes.
func (w *FullWriter) resume(ctx context.Context, names []string, sizes map[string]int64) error {
	prefix := w.state.piecePrefix()
	for _, name := range slices.Backward(names) {
		if rest, ok := strings.CutPrefix(name, prefix); !ok || strings.Count(rest, "-") > 1 { // of another span
			continue
		}
		if p, err := w.archive.readPiece(ctx, w.state.FullID, name); err != nil {
			return err
		} else if len(p.Cursor) > 0 || len(p.Plan) > 0 {
			w.state = *p.checkpoint
			w.state.Stored += sizes[name]
			break
		}
	}
	if !w.state.Ended {
		w.state.Attempts = append(w.state.Attempts, attempt{w.state.pieces(), rand.Uint64()})
	}
	return w.archive.checkListed(&w.state, sizes)
}

// StoreKeys lets a function store the keys of an answer, before Add.
func (w *FullWriter) StoreKeys(store func(*KeysWriter, *Part) error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return store(w.keys, w.part)
}

// Cursor returns the cursor for the next read. more is false once the part or span has all its frames.
func (w *FullWriter) Cursor() (cursor []byte, more bool) {
	return w.state.Cursor, w.section().Section != frame.Description && !w.state.Ended
}

// Progress returns the work of all attempts so far, on the whole part.
func (w *FullWriter) Progress() FullProgress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.total
}

// count adds an answer to the progress. Spans work at the same time, so each counts only the time that no other has counted.
func (w *FullWriter) count(resp *vipkvpb.ReadBackupResponse, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state.Span != nil {
		took = time.Since(w.counted).Truncate(time.Millisecond)
		w.counted = w.counted.Add(took)
	}
	work := FullProgress{Rows: resp.Rows, RowBytes: resp.RowBytes, TookMs: took.Round(time.Millisecond).Milliseconds()}
	for _, f := range resp.Frames {
		work.Bytes += int64(len(f.Sealed))
	}
	w.state.add(work)
	w.total.add(work)
}

func (p *FullProgress) add(o FullProgress) {
	*p = FullProgress{p.Rows + o.Rows, p.RowBytes + o.RowBytes, p.Bytes + o.Bytes, p.TookMs + o.TookMs}
}

func (w *FullWriter) section() *extent { return &w.state.Sections[len(w.state.Sections)-1] }

// Add appends the frames of an answer. took is the time since the previous one.
func (w *FullWriter) Add(ctx context.Context, resp *vipkvpb.ReadBackupResponse, took time.Duration) error {
	s, pieceBytes := &w.state, objectBytes
	if s.Span != nil {
		pieceBytes = spanPieceBytes
	}
	for _, f := range resp.Frames {
		if f.Section != w.section().Section {
			if err := w.Flush(ctx); err != nil {
				return err
			}
			s.Sections = append(s.Sections, extent{Section: f.Section})
		}
		w.pending, s.Cursor = protowire.AppendBytes(w.pending, f.Sealed), nil
		w.section().Frames++
	}
	s.Cursor, s.Ended = resp.Cursor, resp.SpanEnded
	w.count(resp, took)
	if w.unsaved += took; len(w.pending) < pieceBytes && w.unsaved < pieceAgeMax && !s.Ended {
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
	if w.state.Ended {
		w.pending = nil // or the job would keep a buffer for each span
	}
	return w.archive.store.Put(ctx, name, content)
}

// encode returns an object with the state and the pending frames. It overwrites w.pending.
func (w *FullWriter) encode() ([]byte, error) {
	w.mu.Lock()
	w.state.Keys = w.part.Keys
	w.mu.Unlock()
	line, err := json.Marshal(&w.state)
	content := slices.Insert(w.pending, 0, slices.Concat(make([]byte, headerBytes), line, []byte("\n"))...)
	copy(content, header(w.state.format(), content[headerBytes:]))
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
