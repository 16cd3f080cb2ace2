package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// Run is what a manifest says about a run as a whole.
type Run struct {
	Cluster string          `json:"cluster"`
	To      proto.Timestamp `json:"to,string"`
	Edition uint64          `json:"edition,omitempty"` // not 0 if Prune has copied the run without some tenants
	Objects []int64         `json:"objects"`           // the size of each data object
	// ClusterRecords is true if the run has an object with ClusterRecords.
	ClusterRecords bool `json:"cluster_records,omitempty"`
	// Only has the names of the job's tenants; empty: all, or unknown in format 1.
	Only []string `json:"only,omitempty"`
	// Omitted has the job's tenants that have no part in the run, as after a failure.
	Omitted []Omission `json:"omitted,omitempty"`

	blocks  []block // set when the manifest is read
	indexed bool    // it is from the index, and has no blocks
}

// Omission is a tenant that a run has left out.
type Omission struct {
	Domain uint64          `json:"domain,string"`
	Newest proto.Timestamp `json:"newest,string"`  // the newest earlier run that has the tenant; 0: none was found
	Name   string          `json:"name,omitempty"` // empty: unknown
	// Elsewhere is true if a paired cluster serves the tenant. The omission is then no failure.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

// Manifest describes a run. It holds no key, value or name of a stream.
type Manifest struct {
	*Run
	Parts []*Part `json:"tenants"` // a tenant may have two: the end of a chain, and then the start of the next
}

// Part is one tenant's share of a run: the versions in (From, To], or the state at To if From is 0.
type Part struct {
	Run    *Run            `json:"-"`
	Name   string          `json:"name"`
	ID     uint32          `json:"id"`
	Domain uint64          `json:"domain,string"`
	From   proto.Timestamp `json:"from,string"`
	To     proto.Timestamp `json:"-"`
	Rows   uint64          `json:"rows"`
	// Since is when the tenant's history began: at the end of its restore, or when it took another's place and name.
	Since proto.Timestamp `json:"since,string,omitempty"`
	// Switched is true if the run's cluster has got the tenant from a paired cluster. That is no TakeOver: the other tenants
	// of that cluster have stayed there.
	Switched bool `json:"switched,omitempty"`
	// Branch and PrimarySince are, with Switched, the Name and Since of the tenant's Branch; zero: unknown.
	Branch       string          `json:"branch,omitempty"`
	PrimarySince proto.Timestamp `json:"primary_since,string,omitempty"`
	// Successions has the replacements of the tenant and of its predecessors, the oldest first.
	Successions []Succession `json:"successions,omitempty"`
	// Sources has, in a full part, the domain of the tenant from which this one was restored or cloned, and then the
	// sources of that one.
	Sources []uint64 `json:"sources,omitempty"`
	// SourceAt is the moment that was copied from Sources[0], and SourceName the name of that tenant then; zero: unknown.
	SourceAt   proto.Timestamp `json:"source_at,string,omitempty"`
	SourceName string          `json:"source_name,omitempty"`
	// OldestKey is the id of the oldest data key that the tenant had while the part was read; 0: unknown.
	OldestKey uint32 `json:"oldest_key,omitempty"`
	// Conversations is true if the rows have members or senders. The manifest then has format 3.
	Conversations bool `json:"conversations,omitempty"`
	// OriginalTimes is true if records have original times. The manifest then has format 4.
	OriginalTimes bool `json:"original_times,omitempty"`
	// Annotations is true if the rows have annotations. The manifest then has format 5.
	Annotations bool `json:"annotations,omitempty"`
	// Detached is true for a full part whose frames are stored after the run, by a FullWriter. Frames is then empty.
	Detached bool `json:"detached,omitempty"`
	// Awaits is the timestamp of an unfinished detached part, if this part continues that one and no other chain.
	Awaits proto.Timestamp `json:"awaits,string,omitempty"`
	// StartsSum is the result of frame.OmitKnownStarts; 0: unknown.
	StartsSum uint64 `json:"starts,string,omitempty"`
	// Keys names the wrapped keys that open the frames, the newest last. It is empty in format 1.
	Keys   []KeysRef  `json:"keys,omitempty"`
	Frames []FrameRef `json:"frames"` // ordered by section, as in frame.Sections, and by index

	done         *checkpoint // of a detached part from a Catalog
	indexedBytes int64       // the size of a part from the index, which has no frames
}

// Succession is one replacement: two tenants swapped their names, and the successor took the predecessor's customer.
type Succession struct {
	Predecessor uint64          `json:"predecessor,string"` // a domain
	Successor   uint64          `json:"successor,string"`
	At          proto.Timestamp `json:"at,string"`
	Name        string          `json:"name"`       // passed from the predecessor to the successor
	OtherName   string          `json:"other_name"` // passed the other way; empty: unknown
}

// FrameRef says where a frame lies.
type FrameRef struct {
	Section vipkvpb.BackupSection `json:"section"`
	Object  int                   `json:"object"` // index in Run.Objects
	Offset  int64                 `json:"offset"`
	Length  int64                 `json:"length"`
	Sum     []byte                `json:"sha256"`
}

// Section returns the frames of a section, unless the part is detached. A frame's index is its place in the result.
func (p *Part) Section(s vipkvpb.BackupSection) (refs []FrameRef) {
	for _, ref := range p.Frames {
		if ref.Section == s {
			refs = append(refs, ref)
		}
	}
	return refs
}

// CheckCounts fails unless the manifest lists as many frames as the part's description, which is encrypted, has counted.
func (p *Part) CheckCounts(written frame.Counts, ofSpans []uint32) error {
	if !written.Valid() {
		return fmt.Errorf("the description counts the frames of %d sections; use a newer vipkv", len(written))
	}
	for _, s := range frame.Sections() {
		if got, want := p.FrameCount(s), written.Of(s); got != int(want) {
			return fmt.Errorf("the manifest lists %d frames of %s, but there were %d", got, proto.Word(s), want)
		}
	}
	if got := p.spanFrames(); !slices.Equal(got, ofSpans) {
		return fmt.Errorf("the spans of the full backup list %d frames, but there were %d", got, ofSpans)
	}
	return nil
}

// before reports whether the part precedes the chains that begin at or after a timestamp.
func (p *Part) before(first proto.Timestamp) bool {
	return p.To < first || p.To == first && p.From != 0
}

// Bytes returns the size of the part's frames.
func (p *Part) Bytes() (n int64) {
	if p.done != nil {
		return p.done.Bytes
	}
	for _, ref := range p.Frames {
		n += ref.Length
	}
	return n + p.indexedBytes
}

// ReadUntil returns a timestamp such that the job's later runs began after the part was read. A part may show the redactions
// and erasures up to its last read.
func (p *Part) ReadUntil() proto.Timestamp {
	if p.done != nil {
		return p.done.Finished
	}
	return p.To
}

// ID returns the name of the run.
func (r *Run) ID() string { return runID(r.To) }

func (r *Run) folder() folder { return folder{r.To, r.Edition} }

// blockParts is the number of parts in a block. More take less memory, and make Load read more.
const blockParts = 16

// block is the place of some consecutive parts in the body of a manifest. A job orders the parts by the tenants' ids, so
// the parts of one tenant lie in one or two blocks.
type block struct {
	idMin, idMax uint32
	start, end   uint32
	crc          uint32
}

func parseManifest(body []byte) (*Manifest, error) {
	raw := struct {
		*Run
		Parts []json.RawMessage `json:"tenants"`
	}{Run: new(Run)}
	if err := json.Unmarshal(body, &raw); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	m, end := &Manifest{Run: raw.Run}, 0
	for parts := range slices.Chunk(raw.Parts, blockParts) {
		var b block
		for i, text := range parts {
			p, err := m.parsePart(text)
			if err != nil {
				return nil, err
			}
			start := end + bytes.Index(body[end:], text)
			if end = start + len(text); i == 0 {
				b = block{idMin: p.ID, start: uint32(start)}
			}
			b.idMin, b.idMax, b.end, m.Parts = min(b.idMin, p.ID), max(b.idMax, p.ID), uint32(end), append(m.Parts, p)
		}
		b.crc = crc32.ChecksumIEEE(body[b.start:b.end])
		m.blocks = append(m.blocks, b)
	}
	return m, nil
}

func (r *Run) parsePart(text []byte) (*Part, error) {
	p := &Part{Run: r, To: r.To}
	if err := json.Unmarshal(text, p); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if p.Detached && (p.From != 0 || len(p.Frames) > 0) || p.Awaits > p.From {
		return nil, fmt.Errorf("%w: the part of %q contradicts its interval", ErrDamaged, p.Name)
	}
	if p.From >= r.To || !p.Detached && len(p.Section(frame.Description)) != 1 {
		return nil, fmt.Errorf("%w: a tenant has no interval or no description", ErrDamaged)
	}
	for _, f := range p.Frames {
		if f.Object < 0 || f.Object >= len(r.Objects) || r.Objects[f.Object] > objectBytesMax || r.Objects[f.Object] < 0 ||
			f.Offset < 0 || f.Length <= 0 || f.Length > r.Objects[f.Object]-f.Offset {
			return nil, fmt.Errorf("%w: a frame of %q lies outside its object", ErrDamaged, p.Name)
		}
	}
	return p, nil
}

// manifest returns the manifest of the oldest edition of a run that is intact, because that has the most parts (I3). If
// there is none, it returns the first error.
func (a *Archive) manifest(ctx context.Context, editions ...folder) (m *Manifest, first error) {
	for _, f := range editions {
		body, err := a.get(ctx, f.manifest())
		if err == nil {
			if m, err = parseManifest(body); err == nil && m.folder() != f {
				err = fmt.Errorf("%w: it belongs to the run %s", ErrDamaged, m.folder())
			}
			err = a.wrap(f.manifest(), err)
		}
		if !unusable(err) {
			return m, err
		} else if first == nil {
			first = err
		}
	}
	return nil, first
}

// readRun is the manifest of a run, or the reason why it cannot be read.
type readRun struct {
	to  proto.Timestamp
	m   *Manifest
	err error
}

// manifests yields the manifests of runs in the given order. It reads a few at a time, and fewer if they are large.
func (a *Archive) manifests(ctx context.Context, l *listing, runs [][]folder) iter.Seq[readRun] {
	const aheadBytes = 8 << 20
	return func(yield func(readRun) bool) {
		for len(runs) > 0 {
			var g errgroup.Group
			batch := make([]readRun, 0, requestsMax)
			for size := int64(0); len(runs) > 0 && len(batch) < requestsMax && size < aheadBytes; runs = runs[1:] {
				editions := runs[0]
				o, _ := l.find(editions[0], editions[0].manifest())
				size, batch = size+o.Size, append(batch, readRun{to: editions[0].to})
				r := &batch[len(batch)-1]
				g.Go(func() error {
					r.m, r.err = a.manifest(ctx, editions...)
					return nil
				})
			}
			_ = g.Wait() // the errors are in batch
			for _, r := range batch {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// partsOf reads one tenant's parts of a run. ids has the ids that the tenant has had.
func (a *Archive) partsOf(ctx context.Context, r *Run, domain uint64, ids []uint32) (parts []*Part, err error) {
	if r.indexed {
		m, err := a.manifest(ctx, r.folder())
		if err != nil {
			return nil, err
		}
		return slices.DeleteFunc(m.Parts, func(p *Part) bool { return p.Domain != domain }), nil
	}
	name, digits := r.folder().manifest(), fmt.Append(nil, domain)
	for _, b := range r.blocks {
		if !slices.ContainsFunc(ids, func(id uint32) bool { return b.idMin <= id && id <= b.idMax }) {
			continue
		}
		text, err := a.store.GetRange(ctx, name, int64(headerBytes)+int64(b.start), int64(b.end-b.start))
		if err != nil {
			return nil, err
		}
		var raw []json.RawMessage
		if crc32.ChecksumIEEE(text) != b.crc || json.Unmarshal(slices.Concat([]byte("["), text, []byte("]")), &raw) != nil {
			return nil, a.wrap(name, fmt.Errorf("%w: it has changed since it was first read", ErrDamaged))
		}
		for _, text := range raw {
			if !bytes.Contains(text, digits) { // much faster than parsing
				continue
			}
			if p, err := r.parsePart(text); err != nil {
				return nil, a.wrap(name, err)
			} else if p.Domain == domain {
				parts = append(parts, p)
			}
		}
	}
	return parts, nil
}
