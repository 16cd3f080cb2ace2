package archive

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/proto"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// A large full part is detached: its run's manifest only announces it, and its frames follow in pieces, in a folder of their
// own. It counts once its mark doneSuffix exists (I5). The incremental parts after it continue the old chain until then, and
// the new one afterwards, because both pass through the run's timestamp.

const (
	fullsFolder     = "fulls/"
	doneSuffix      = ".done"
	abandonedSuffix = ".abandoned"
)

// FullID names a detached part.
type FullID struct {
	Domain uint64          `json:"domain,string"`
	To     proto.Timestamp `json:"to,string"`
}

func (id FullID) String() string { return fmt.Sprintf("%016x-%016x", id.Domain, uint64(id.To)) }

func (id FullID) name(suffix string) string { return fullsFolder + id.String() + suffix }

// parseFullName is the inverse of FullID.name.
func parseFullName(name string) (id FullID, suffix string, ok bool) {
	_, err := fmt.Sscanf(name, fullsFolder+"%16x-%16x", &id.Domain, &id.To)
	suffix, ok = strings.CutPrefix(name, id.name(""))
	return id, suffix, ok && err == nil
}

// FullID names the detached part without which the part does not count: itself, or the one that it awaits. If there is none,
// the result's To is 0.
func (p *Part) FullID() FullID {
	if p.Detached {
		return FullID{p.Domain, p.To}
	}
	return FullID{p.Domain, p.Awaits}
}

// FullProgress says how much of a detached part is stored.
type FullProgress struct {
	Rows     uint64 `json:"rows"`
	RowBytes uint64 `json:"row_bytes"` // before compression
	Bytes    int64  `json:"bytes"`     // of the frames
	TookMs   int64  `json:"took_ms"`   // without the interruptions
}

// checkpoint describes a detached part up to one of its pieces. Each piece begins with one, and the mark doneSuffix has the
// last. Its size is bounded, however large the part is.
type checkpoint struct {
	FullID
	FullProgress
	Keys     []KeysRef `json:"keys"`
	Sections []extent  `json:"sections"`
	Attempts []attempt `json:"attempts"`
	Stored   int64     `json:"stored"` // the size of the pieces, without the one that has the checkpoint
	// Cursor continues the reading. It is empty in a piece that ends within an answer.
	Cursor []byte `json:"cursor,omitempty"`
	// Finished is, in the mark, a timestamp from after the last read.
	Finished proto.Timestamp `json:"finished,string,omitempty"`

	// The rest is for a part with spans (detached_spans.go).
	Plan  []plannedSpan `json:"plan,omitempty"`  // in the part's first piece
	Spans []storedSpan  `json:"spans,omitempty"` // in its last piece and its mark, whose sizes include theirs
	// Span is set in the pieces of a span, which describe only that span.
	Span  *spanID `json:"span,omitempty"`
	Ended bool    `json:"ended,omitempty"` // in the last piece of a span
}

// extent counts the consecutive pieces that hold a section, and their frames.
type extent struct {
	Section vipkvpb.BackupSection `json:"section"`
	Pieces  uint32                `json:"pieces"`
	Frames  uint32                `json:"frames"`
}

// attempt says who has written the pieces from First on. Their names include the id, so that a process that has lost its
// lease cannot replace those of its successor (I1).
type attempt struct {
	First int    `json:"first"`
	ID    uint64 `json:"id,string"`
}

func parseCheckpoint(text []byte, id FullID) (*checkpoint, error) {
	c := new(checkpoint)
	if err := json.Unmarshal(text, c); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if !c.describes(id) {
		return nil, fmt.Errorf("%w: it does not describe this full backup", ErrDamaged)
	}
	return c, nil
}

func (c *checkpoint) describes(id FullID) bool {
	return c.FullID == id && coverAll(c.Attempts) && len(c.Keys) > 0 && c.pieces() > 0 && max(len(c.Plan), len(c.Spans)) <= frame.SpansMax &&
		!slices.ContainsFunc(c.Spans, func(s storedSpan) bool { return !coverAll(s.Attempts) })
}

// coverAll reports whether each piece has one of the attempts.
func coverAll(attempts []attempt) bool { return len(attempts) > 0 && attempts[0].First == 0 }

func (c *checkpoint) pieces() (n int) {
	for _, e := range c.Sections {
		n += int(e.Pieces)
	}
	return n
}

// section returns the extent of a section, and the number of its first piece.
func (c *checkpoint) section(s vipkvpb.BackupSection) (_ extent, first int) {
	for _, e := range c.Sections {
		if e.Section == s {
			return e, first
		}
		first += int(e.Pieces)
	}
	return extent{}, 0
}

func (c *checkpoint) piece(n int) string {
	i := len(c.Attempts) - 1
	for c.Attempts[i].First > n {
		i--
	}
	return c.piecePrefix() + pieceName(n, c.Attempts[i].ID)
}

func pieceName(n int, attempt uint64) string { return fmt.Sprintf("%08d-%016x", n, attempt) }

// piecePrefix returns what precedes pieceName. The pieces of spans sort between the part's first piece and its last.
func (c *checkpoint) piecePrefix() string {
	if c.Span == nil {
		return c.name("/")
	}
	return c.name(fmt.Sprintf("/%s-%03d-", pieceName(0, c.Span.Plan), c.Span.Number))
}

// readDone returns the last checkpoint of a finished part.
func (a *Archive) readDone(ctx context.Context, id FullID) (*checkpoint, error) {
	body, err := a.get(ctx, id.name(doneSuffix))
	if err != nil {
		return nil, err
	}
	c, err := parseCheckpoint(body, id)
	if err == nil && !slices.Contains(c.Sections, extent{frame.Description, 1, 1}) {
		c, err = nil, fmt.Errorf("%w: it counts no description", ErrDamaged)
	}
	return c, a.wrap(id.name(doneSuffix), err)
}

// unfinished reports whether a part is detached, and lacks its mark.
func (l *listing) unfinished(p *Part) bool { return p.Detached && !l.done[p.FullID()] }

// Abandon records that a detached part cannot be finished. The next run begins another, and Prune deletes the pieces.
func (a *Archive) Abandon(ctx context.Context, id FullID) error {
	return a.putOnce(ctx, id.name(abandonedSuffix), header(detachedFormat, nil))
}

// putOnce stores an object unless it exists.
func (a *Archive) putOnce(ctx context.Context, name string, content []byte) error {
	if exists, err := a.store.Has(ctx, name); exists || err != nil {
		return err
	}
	return a.store.Put(ctx, name, content)
}
