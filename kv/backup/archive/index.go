package archive

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// Each manifest has all tenants, so reading all manifests costs the number of tenants times the number of runs. The index
// avoids that. It consists of segments, each of which summarizes the manifests of some consecutive runs.
//
// Older programs, expiry rules and people add and delete runs without updating the index. So a segment's name has a
// fingerprint of its manifests as the store lists them, and the segment counts only while that matches.
//
//	I6. The index is derived from the manifests. Where it is missing, stale or unreadable, readers take the manifests.
//	I7. A restore reads the manifests of its chain and of all later runs. Prune reads those of the runs that it deletes, and
//	    of the chains that replace them. The index stands in only for the other runs.

const indexFolder = "index/"

// segmentID is the content of a segment's name.
type segmentID struct {
	first, last proto.Timestamp // of its runs
	fingerprint uint64
	fulls       int // the number of its full parts, with which its size grows
}

func (id segmentID) name() string {
	return fmt.Sprintf("%s%s.%016x.%016x.%d", indexFolder, runID(id.last), uint64(id.first), id.fingerprint, id.fulls)
}

// parseSegmentName is the inverse of segmentID.name.
func parseSegmentName(name string) (id segmentID, ok bool) {
	_, rest, _ := strings.Cut(name, "-")
	_, err := fmt.Sscanf(rest, "%16x.%16x.%16x.%d", &id.last, &id.first, &id.fingerprint, &id.fulls)
	return id, err == nil && id.first <= id.last && id.fulls >= 0 && id.name() == name
}

// index is the segments that match a listing. It numbers the runs as listing.runs does.
type index struct {
	archive *Archive
	listing *listing
	objects []store.Object                  // all in the index's folder
	byLast  map[proto.Timestamp][]segmentID // without those that were found unreadable
	sums    []uint64                        // sums[i] is the fingerprint of the first i runs
	damaged []error                         // of the segments that were read
	denied  error                           // set if the folder may not be listed, as when another user has made it

	oversized map[segmentID]bool // those whose objects are larger than any that is stored, and are therefore not read
}

// openIndex lists the segments and the runs from a timestamp on. The segments come first, so that a segment's run is
// missing only if it was deleted.
func (a *Archive) openIndex(ctx context.Context, from proto.Timestamp) (*index, error) {
	x, err := a.listSegments(ctx, from)
	if err != nil {
		return nil, err
	}
	l, err := a.listFrom(ctx, from)
	if err != nil {
		return nil, err
	}
	x.match(l)
	return x, nil
}

// listSegments returns an index that needs a call of match.
func (a *Archive) listSegments(ctx context.Context, from proto.Timestamp) (*index, error) {
	x := &index{archive: a, byLast: map[proto.Timestamp][]segmentID{}, sums: []uint64{0}, oversized: map[segmentID]bool{}}
	for o, err := range a.objectsFrom(ctx, indexFolder, from, nil) {
		if denied(err) {
			x.denied = err
			break
		} else if err != nil {
			return nil, err
		}
		x.objects = append(x.objects, o)
	}
	return x, nil
}

// match finds the segments that count for a listing.
func (x *index) match(l *listing) {
	x.listing = l
	for i, editions := range x.listing.runs {
		var text []byte
		for _, f := range editions {
			o, _ := x.listing.find(f, f.manifest())
			text = fmt.Appendf(text, "%s %d %d\n", o.Name, o.Size, o.Modified.UnixMilli())
		}
		sum := sha256.Sum256(text)
		x.sums = append(x.sums, x.sums[i]+binary.BigEndian.Uint64(sum[:]))
	}
	for _, o := range x.objects {
		id, ok := parseSegmentName(o.Name)
		if _, unreadable := x.archive.unreadable.Load(id); ok && !unreadable && x.matches(id) {
			x.byLast[id.last] = append(x.byLast[id.last], id)
			if o.Size > storedSegmentBytesMax {
				x.oversized[id] = true
			}
		}
	}
}

func (x *index) to(run int) proto.Timestamp { return x.listing.runs[run][0].to }

func (x *index) fingerprint(first, last int) uint64 { return x.sums[last+1] - x.sums[first] }

func (x *index) matches(id segmentID) bool {
	first, hasFirst := searchRuns(x.listing.runs, id.first)
	last, hasLast := searchRuns(x.listing.runs, id.last)
	return hasFirst && hasLast && id.fingerprint == x.fingerprint(first, last)
}

// tile is some consecutive runs, with the segment that has them. If id is zero, their manifests must be read.
type tile struct {
	first, last int
	id          segmentID
}

func (t tile) indexed() bool { return t.id != segmentID{} }

// lastTile returns the longest segment that ends with the run last and begins no earlier than first, or else that run alone.
func (x *index) lastTile(first, last int) tile {
	best := tile{first: last, last: last}
	for _, id := range x.byLast[x.to(last)] {
		if i, _ := searchRuns(x.listing.runs, id.first); first <= i && i <= best.first {
			best = tile{i, last, id}
		}
	}
	return best
}

// tiles covers the runs from first to last, the oldest first.
func (x *index) tiles(first, last int) (tiles []tile) {
	for last >= first {
		t := x.lastTile(first, last)
		if n := len(tiles) - 1; n >= 0 && !t.indexed() && !tiles[n].indexed() {
			tiles[n].first = t.first
		} else {
			tiles = append(tiles, t)
		}
		last = t.first - 1
	}
	slices.Reverse(tiles)
	return tiles
}

// read returns the segment of a tile. If that is missing or unreadable, read takes it out of the index and returns nil.
func (x *index) read(ctx context.Context, t tile) (s *segment, err error) {
	var content []byte
	if err = ErrDamaged; !x.oversized[t.id] {
		content, err = x.archive.store.Get(ctx, t.id.name())
	}
	_, ofFile := errors.AsType[*fs.PathError](err)
	if err != nil && !unusable(err) && !denied(err) && !ofFile { // an outage would stop the manifests too
		return nil, err
	} else if err == nil {
		s, err = parseSegment(content)
	}
	listed := func(r *Run, editions []folder) bool { return slices.Contains(editions, r.folder()) }
	if err == nil && slices.EqualFunc(s.runs, x.listing.runs[t.first:t.last+1], listed) {
		return s, nil
	}
	if !denied(err) && !errors.Is(err, store.ErrArchived) && !errors.Is(err, store.ErrMissing) { // Prune may have deleted it meanwhile
		x.damaged = append(x.damaged, x.archive.wrap(t.id.name(), ErrDamaged))
	}
	x.archive.unreadable.Store(t.id, true)
	x.byLast[t.id.last] = slices.DeleteFunc(x.byLast[t.id.last], func(id segmentID) bool { return id == t.id })
	return nil, nil
}

// runVisitor takes consecutive runs, the oldest first.
type runVisitor interface {
	visitSegment(context.Context, *segment) error
	// visitManifest also gets the manifests that are missing or damaged.
	visitManifest(context.Context, readRun) error
}

// walk passes the runs from first to last to v, in segments as far as possible.
func (x *index) walk(ctx context.Context, first, last int, v runVisitor) error {
	for _, t := range x.tiles(first, last) {
		if err := x.walkTile(ctx, t, v); err != nil {
			return err
		}
	}
	return nil
}

func (x *index) walkTile(ctx context.Context, t tile, v runVisitor) error {
	if !t.indexed() {
		return x.archive.walkManifests(ctx, x.listing, x.listing.runs[t.first:t.last+1], v)
	}
	s, err := x.read(ctx, t)
	if err != nil {
		return err
	} else if s == nil {
		return x.walk(ctx, t.first, t.last, v)
	}
	return v.visitSegment(ctx, s)
}

func (a *Archive) walkManifests(ctx context.Context, l *listing, runs [][]folder, v runVisitor) error {
	for r := range a.manifests(ctx, l, runs) {
		if r.err != nil && !unusable(r.err) {
			return r.err
		}
		if err := v.visitManifest(ctx, r); err != nil {
			return err
		}
	}
	return nil
}
