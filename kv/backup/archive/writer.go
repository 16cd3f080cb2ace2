package archive

import (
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

// Tip is the end of a tenant's newest chain.
type Tip struct {
	Part *Part // nil if the chain lacks an object, or there is none
	// Incrementals is the number of incremental parts in the chain.
	Incrementals int
	Forgotten    bool
}

// Tips returns the tips of tenants, by domain. It looks only at the runs of one cluster, and at none before oldest. It
// checks that the chains' objects exist with their sizes, but does not read them.
func (a *Archive) Tips(ctx context.Context, cluster string, domains []uint64, oldest proto.Timestamp) (map[uint64]Tip, error) {
	l, err := a.list(ctx)
	if err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	tips, used := map[uint64]Tip{}, map[string]*Manifest{}
	wanted := map[uint64]proto.Timestamp{} // the end of the next part of each unfinished chain; 0: any
	for _, d := range domains {
		if tips[d] = (Tip{Forgotten: l.has(forgottenName(d))}); l.has(keysName(d)) {
			wanted[d] = 0
		}
	}
	for _, run := range slices.Backward(l.runs) {
		if run < runID(oldest) {
			for d, to := range wanted {
				if to == 0 || run < runID(to) {
					delete(wanted, d)
					tips[d] = Tip{Forgotten: tips[d].Forgotten}
				}
			}
		}
		if len(wanted) == 0 {
			break
		}
		m := a.recent[run]
		if m == nil {
			if m, err = a.manifest(ctx, run); unusable(err) {
				continue
			} else if err != nil {
				return nil, err
			}
		}
		used[run] = m
		if m.Cluster == cluster && l.complete(m) {
			follow(m, wanted, tips)
		}
	}
	for d := range wanted {
		tips[d] = Tip{Forgotten: tips[d].Forgotten}
	}
	a.recent = used
	return tips, nil
}

// follow takes each wanted chain one step back, if the run has its part.
func follow(m *Manifest, wanted map[uint64]proto.Timestamp, tips map[uint64]Tip) {
	for _, p := range slices.Backward(m.Parts) {
		to, ok := wanted[p.Domain]
		if !ok || to != 0 && to != p.To {
			continue
		}
		tip := tips[p.Domain]
		if to == 0 {
			tip.Part = p
		}
		if wanted[p.Domain] = p.From; p.From == 0 {
			delete(wanted, p.Domain)
		} else {
			tip.Incrementals++
		}
		tips[p.Domain] = tip
	}
}

// complete reports whether all data objects of a run exist with their sizes.
func (l *listing) complete(m *Manifest) bool {
	for i, size := range m.Objects {
		if l.objects[objectName(m.ID(), i)].Size != size {
			return false
		}
	}
	return true
}

// Writer stores one run. Its methods may be called concurrently, except Commit and Abort. After an error of Add, the run
// cannot be committed.
type Writer struct {
	archive *Archive

	mu       sync.Mutex
	manifest Manifest
	pending  []byte // the next data object
	failed   error
}

// NewWriter begins a run. It stores nothing yet.
func (a *Archive) NewWriter(cluster string, to proto.Timestamp) *Writer {
	return &Writer{archive: a, manifest: Manifest{Cluster: cluster, To: to}}
}

// Add appends a frame to a part. If the frame fills an object, Add stores it, while other calls fill the next one.
func (w *Writer) Add(ctx context.Context, p *Part, f *vipkvpb.BackupFrame) error {
	sum := sha256.Sum256(f.Sealed)
	w.mu.Lock()
	p.Frames = append(p.Frames, FrameRef{Section: f.Section, Object: len(w.manifest.Objects),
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
		name := objectName(w.manifest.ID(), len(w.manifest.Objects))
		w.manifest.Objects, w.pending = append(w.manifest.Objects, int64(len(data))), nil
		w.mu.Unlock()
		err := w.archive.store.Put(ctx, name, data)
		w.mu.Lock()
		w.failed = errors.Join(w.failed, err)
	}
	return w.failed
}

// Commit stores the last object, and then the manifest with the given parts. From then on the run exists. If committing
// is false, the manifest was certainly not stored, and the caller may call Abort.
func (w *Writer) Commit(ctx context.Context, parts []*Part) (m *Manifest, committing bool, err error) {
	if err := w.flush(ctx, 1); err != nil {
		return nil, false, err
	}
	m = &w.manifest
	m.Parts = parts
	for _, p := range parts {
		p.Run, p.To = m, m.To
	}
	body, err := json.Marshal(m)
	if err != nil {
		return nil, false, fmt.Errorf("encode the manifest: %w", err)
	}
	return m, true, w.archive.store.Put(ctx, manifestName(m.ID()), withHeader(append(body, '\n')))
}

// Abort deletes the run's data objects, as far as it can. Prune deletes the rest.
func (w *Writer) Abort(ctx context.Context) {
	for i := range w.manifest.Objects {
		if w.archive.store.Delete(ctx, objectName(w.manifest.ID(), i)) != nil {
			return
		}
	}
}
