package archive

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Writer stores one run. Its methods may be called concurrently, except Commit and Abort. After an error of Add, the run
// cannot be committed.
type Writer struct {
	archive *Archive

	mu      sync.Mutex
	run     Run
	pending []byte   // the next data object
	keys    []string // the objects that StoreKeys and StoreClusterRecords have stored, or tried to
	failed  error
}

// NewWriter begins a run. It stores nothing yet.
func (a *Archive) NewWriter(cluster string, to proto.Timestamp) *Writer {
	return &Writer{archive: a, run: Run{Cluster: cluster, To: to}}
}

// Add appends a frame to a part. If the frame fills an object, Add stores it, while other calls fill the next one.
func (w *Writer) Add(ctx context.Context, p *Part, f *vipkvpb.BackupFrame) error {
	sum := sha256.Sum256(f.Sealed)
	w.mu.Lock()
	p.Frames = append(p.Frames, FrameRef{Section: f.Section, Object: len(w.run.Objects),
		Offset: int64(len(w.pending)), Length: int64(len(f.Sealed)), Sum: sum[:]})
	if len(w.pending)+len(f.Sealed) > cap(w.pending) && len(w.pending) > encryption.MaxInflated {
		w.pending = append(make([]byte, 0, objectBytes+2*encryption.MaxInflated), w.pending...)
	}
	w.pending = append(w.pending, f.Sealed...)
	w.mu.Unlock()
	return w.flush(ctx, objectBytes)
}

// flush stores the pending object if it has at least bytesMin.
func (w *Writer) flush(ctx context.Context, bytesMin int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if data := w.pending; len(data) >= bytesMin && w.failed == nil {
		name := w.run.folder().object(len(w.run.Objects))
		w.run.Objects, w.pending = append(w.run.Objects, int64(len(data))), nil
		w.mu.Unlock()
		err := w.archive.store.Put(ctx, name, data)
		w.mu.Lock()
		w.failed = errors.Join(w.failed, err)
	}
	return w.failed
}

// Commit stores the last object, and then the manifest with the given parts. From then on the run exists. only and
// omitted are the fields of Run. If committing is false, the manifest was certainly not stored, and the caller may call
// Abort.
func (w *Writer) Commit(ctx context.Context, parts []*Part, only []string, omitted []Omission) (m *Manifest, committing bool, err error) {
	if err := w.flush(ctx, 1); err != nil {
		return nil, false, err
	}
	m = &Manifest{Run: &w.run, Parts: parts}
	m.Only, m.Omitted = only, omitted
	slices.SortStableFunc(parts, func(a, b *Part) int { return cmp.Compare(a.ID, b.ID) })
	format := plainFormat
	for _, p := range parts {
		switch p.Run, p.To = m.Run, m.To; {
		case p.FullID().To != 0:
			format = detachedFormat
		case p.Annotations:
			format = max(format, annotationsFormat)
		case p.OriginalTimes:
			format = max(format, timesFormat)
		case p.Conversations:
			format = max(format, conversationsFormat)
		}
	}
	if m.spansPair() {
		format = max(format, pairsFormat)
	}
	body, err := json.Marshal(m)
	if err != nil {
		return nil, false, fmt.Errorf("encode the manifest: %w", err)
	}
	body = append(body, '\n')
	return m, true, w.archive.store.Put(ctx, m.folder().manifest(), append(header(format, body), body...))
}

// Abort deletes the run's objects, as far as it can. Prune deletes the rest.
func (w *Writer) Abort(ctx context.Context) {
	var names []string
	for i := range w.run.Objects {
		names = append(names, w.run.folder().object(i))
	}
	for _, name := range append(names, w.keys...) {
		if w.archive.store.Delete(ctx, name) != nil {
			return
		}
	}
}
