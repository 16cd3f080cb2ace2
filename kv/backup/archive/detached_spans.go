package archive

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A job cannot hold the frames of many ranges until it is their turn. So a detached part may consist of spans, each with a series of
// pieces that is written and continued on its own. The part itself then has two pieces: the plan, and the description.

// spanPieceBytes is below objectBytes, because a job fills many of these pieces at a time.
const spanPieceBytes = 4 << 20

// plannedSpan is a span before its first read.
type plannedSpan struct {
	Section vipkvpb.BackupSection `json:"section"`
	Cursor  []byte                `json:"cursor"`
}

// storedSpan is a span that has ended.
type storedSpan struct {
	extent
	Attempts []attempt `json:"attempts"`
}

// spanID names a span. Two processes may divide a part differently, so it includes the attempt that has stored the plan.
type spanID struct {
	Plan   uint64 `json:"plan,string"`
	Number uint32 `json:"number"`
}

func (c *checkpoint) format() int {
	if c.Span != nil || len(c.Plan)+len(c.Spans) > 0 {
		return Format
	}
	return detachedFormat
}

// ofSpan returns a checkpoint that names the pieces of one of c's spans.
func (c *checkpoint) ofSpan(number int, s storedSpan) *checkpoint {
	return &checkpoint{FullID: c.FullID, Span: &spanID{c.Attempts[0].ID, uint32(number)}, Sections: []extent{s.extent}, Attempts: s.Attempts}
}

// series returns a checkpoint for each series of pieces that c counts: those of its spans, and then its own.
func (c *checkpoint) series() (all []*checkpoint) {
	for i, s := range c.Spans {
		all = append(all, c.ofSpan(i, s))
	}
	return append(all, c)
}

// Divide stores the plan of a part, and reports whether it has done so. A part that has begun stays as it is.
func (w *FullWriter) Divide(ctx context.Context, spans []*vipkvpb.BackupSpan) (divided bool, _ error) {
	if len(spans) == 0 || w.state.pieces() > 0 {
		return false, nil
	}
	for _, s := range spans {
		w.state.Plan = append(w.state.Plan, plannedSpan{s.Section, s.Cursor})
	}
	if err := w.storePiece(ctx); err != nil {
		return false, err
	}
	return true, w.resumeSpans(ctx, nil, nil)
}

// resumeSpans makes a writer for each span of the plan. The arguments are those of resume.
func (w *FullWriter) resumeSpans(ctx context.Context, names []string, sizes map[string]int64) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(objectBytes / spanPieceBytes)
	for i, planned := range w.state.Plan {
		s := &FullWriter{fullShared: w.fullShared, state: *w.state.ofSpan(i, storedSpan{extent: extent{Section: planned.Section}})}
		s.state.Cursor, w.spans = planned.Cursor, append(w.spans, s)
		g.Go(func() error { return s.resume(ctx, names, sizes) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, s := range w.spans {
		w.total.add(s.state.FullProgress)
		for _, ref := range s.state.Keys {
			w.part.Keys = appendNew(w.part.Keys, ref)
		}
	}
	w.counted = time.Now()
	return nil
}

// Spans returns the writers of the part's spans, if it has any.
func (w *FullWriter) Spans() []*FullWriter { return w.spans }

// Section returns the section of a span.
func (w *FullWriter) Section() vipkvpb.BackupSection { return w.section().Section }

// Join adds the spans to the part, once all have ended. It returns their last cursors, with which the description is read.
func (w *FullWriter) Join() (cursors [][]byte) {
	for _, s := range w.spans {
		w.state.Spans = append(w.state.Spans, storedSpan{*s.section(), s.state.Attempts})
		w.state.Stored, cursors = w.state.Stored+s.state.Stored, append(cursors, s.state.Cursor)
	}
	w.state.FullProgress, w.state.Plan, w.spans = w.Progress(), nil, nil
	return cursors
}

// spanFrames returns the number of frames in each of the part's spans.
func (p *Part) spanFrames() (counts []uint32) {
	if p.done != nil {
		for _, s := range p.done.Spans {
			counts = append(counts, s.Frames)
		}
	}
	return counts
}
