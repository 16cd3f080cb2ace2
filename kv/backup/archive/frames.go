package archive

import (
	"context"
	"fmt"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// FrameCount returns the number of the part's frames in some sections.
func (p *Part) FrameCount(sections ...vipkvpb.BackupSection) (n int) {
	for _, s := range sections {
		if n += len(p.Section(s)); p.done != nil {
			e, _ := p.done.section(s)
			n += int(e.Frames)
		}
	}
	return n
}

// FrameReader reads the frames of one section of a part in order. Of a detached part, it holds one piece.
type FrameReader struct {
	archive *Archive
	part    *Part
	object  string // of the latest frame

	refs      []FrameRef // those that are left in the run's objects
	next, end int        // the numbers of the pieces that are left
	buffered  [][]byte
}

// Frames returns a reader of a section.
func (a *Archive) Frames(p *Part, s vipkvpb.BackupSection) *FrameReader {
	r := &FrameReader{archive: a, part: p, refs: p.Section(s)}
	if p.done != nil {
		e, first := p.done.section(s)
		r.next, r.end = first, first+int(e.Pieces)
	}
	return r
}

// Next returns the next sealed frame, after it has checked its sum. Call it at most Part.FrameCount times. Errors
// name the object.
func (r *FrameReader) Next(ctx context.Context) (sealed []byte, err error) {
	if len(r.refs) > 0 {
		ref := r.refs[0]
		r.refs, r.object = r.refs[1:], r.part.Run.folder().object(ref.Object)
		return r.archive.Frame(ctx, r.part, ref)
	}
	for done := r.part.done; len(r.buffered) == 0; r.next++ {
		if r.next == r.end {
			return nil, r.archive.wrap(done.name(doneSuffix), fmt.Errorf("%w: it counts more frames than the pieces have", ErrDamaged))
		}
		r.object = done.piece(r.next)
		p, err := r.archive.readPiece(ctx, done.FullID, r.object)
		if err != nil {
			return nil, err
		}
		r.buffered = p.frames
	}
	sealed, r.buffered[0] = r.buffered[0], nil
	r.buffered = r.buffered[1:]
	return sealed, nil
}
