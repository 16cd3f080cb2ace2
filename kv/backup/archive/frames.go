package archive

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/kv/backup/frame"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// FrameCount returns the number of the part's frames in some sections.
func (p *Part) FrameCount(sections ...vipkvpb.BackupSection) (n int) {
	for _, s := range sections {
		if n += len(p.Section(s)); p.done != nil {
			for _, c := range p.done.series() {
				e, _ := c.section(s)
				n += int(e.Frames)
			}
		}
	}
	return n
}

// FrameReader reads the frames of one section of a part in order. Of a detached part, it holds one piece.
type FrameReader struct {
	archive *Archive
	part    *Part
	section vipkvpb.BackupSection
	object  string // of the latest frame
	index   uint32 // of the next frame

	refs      []FrameRef    // those that are left in the run's objects
	later     []*checkpoint // the series of pieces after the current one
	series    *checkpoint
	left      uint32 // its frames that are left
	next, end int    // the numbers of its pieces that are left
	buffered  [][]byte
}

// Frames returns a reader of a section.
func (a *Archive) Frames(p *Part, s vipkvpb.BackupSection) *FrameReader {
	r := &FrameReader{archive: a, part: p, section: s, refs: p.Section(s)}
	if p.done != nil {
		r.later = p.done.series()
	}
	return r
}

// Index returns the frame.Position.Index of the frame that Next has returned last.
func (r *FrameReader) Index() uint32 { return r.index - 1 }

// Next returns the next sealed frame, after it has checked its sum. Call it at most Part.FrameCount times. Errors
// name the object.
func (r *FrameReader) Next(ctx context.Context) (sealed []byte, err error) {
	if len(r.refs) > 0 {
		ref := r.refs[0]
		r.refs, r.object, r.index = r.refs[1:], r.part.Run.folder().object(ref.Object), r.index+1
		return r.archive.Frame(ctx, r.part, ref)
	}
	for r.left == 0 && len(r.later) > 0 {
		r.nextSeries()
	}
	for done := r.part.done; len(r.buffered) == 0; r.next++ {
		if r.next == r.end {
			return nil, r.archive.wrap(done.name(doneSuffix), fmt.Errorf("%w: it counts more frames than the pieces have", ErrDamaged))
		}
		r.object = r.series.piece(r.next)
		p, err := r.archive.readPiece(ctx, done.FullID, r.object)
		if err != nil {
			return nil, err
		}
		r.buffered = p.frames
	}
	sealed, r.buffered[0] = r.buffered[0], nil
	r.buffered, r.left, r.index = r.buffered[1:], r.left-1, r.index+1
	return sealed, nil
}

func (r *FrameReader) nextSeries() {
	r.series, r.later, r.buffered, r.index = r.later[0], r.later[1:], nil, 0
	e, first := r.series.section(r.section)
	r.left, r.next, r.end = e.Frames, first, first+int(e.Pieces)
	if span := r.series.Span; span != nil {
		r.index = frame.SpanIndex(span.Number, 0)
	}
}
