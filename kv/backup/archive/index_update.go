package archive

import (
	"context"
	"errors"
	"math/bits"
	"regexp"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/store"
	"github.com/vipkv/vipkv/proto"
)

// A reader needs few segments up to any run, and a job must not rewrite a large one each time. So the segments nest as in a
// Fenwick tree. A run's level is the highest bit in which its time differs from that of the run before, and its segment
// reaches back to the last run of at least that level. Times, unlike counts, stay the same when old runs are deleted.

const (
	// periodBits bounds the levels, so that a segment spans at most a period of 2^29 ms, or about six days.
	periodBits = 29
	// indexFrom is the number of runs below which an index gains nothing.
	indexFrom = 8
	// backfillRunsMin is the length below which a missing segment is stored only if readers of all runs would use it.
	backfillRunsMin = 16
	// segmentFullsMax bounds the memory that a segment takes. Readers use shorter segments instead of a larger one.
	segmentFullsMax = 50_000
	// updateBytesMax is the size of the manifests after which UpdateIndex leaves the rest to its next call.
	updateBytesMax = 1 << 30
)

// temporarySegmentPattern matches what a killed process leaves of a segment or a census.
var temporarySegmentPattern = regexp.MustCompile(`^index/\.(\d{8}T\d{6}Z-|clusters)[.0-9a-f]+-\d+$`)

// periodStart returns the start of a timestamp's period. A listing from there on cuts through no segment but the first run's.
func periodStart(ts proto.Timestamp) proto.Timestamp {
	return proto.MakeTimestamp(ts.Physical()>>periodBits<<periodBits, 0)
}

// level is defined for all runs but the first.
func (x *index) level(run int) int {
	return min(bits.Len64(uint64(x.to(run).Physical()^x.to(run-1).Physical())), periodBits+1)
}

// reach returns the first run of a run's segment.
func (x *index) reach(run int) int {
	first := run
	for first > 1 && x.level(first-1) < x.level(run) {
		first--
	}
	return first
}

// missing returns the runs that should get a segment, the oldest first.
func (x *index) missing() (runs []int) {
	if len(x.listing.runs) < indexFrom {
		return nil
	}
	uncovered := len(x.listing.runs) - 1 // the next run whose segment a reader of all runs uses
	for run := uncovered; run > 0; run-- {
		first := x.reach(run)
		if len(x.byLast[x.to(run)]) == 0 && (run == uncovered || run-first+1 >= backfillRunsMin) {
			runs = append(runs, run)
		}
		uncovered = min(uncovered, first-1)
	}
	slices.Reverse(runs)
	return runs
}

// UpdateIndex stores the missing segments of the runs since a timestamp. After a run, that is normally one.
func (a *Archive) UpdateIndex(ctx context.Context, since proto.Timestamp) error {
	x, err := a.openIndex(ctx, periodStart(since))
	if err != nil {
		return err
	} else if x.denied != nil {
		return x.denied
	}
	b := &indexBuilder{index: x}
	for _, run := range x.missing() {
		if err := b.build(ctx, run); err != nil || b.manifestBytes > updateBytesMax {
			return err
		}
	}
	return x.advanceCensus(ctx)
}

// IndexOptions configures Index.
type IndexOptions struct {
	Now time.Time
	// Rebuild replaces all segments, without reading any of the present ones.
	Rebuild  bool
	Progress func(done, all int) // of the segments; may be nil
}

// Indexed is the result of Index.
type Indexed struct {
	Runs            int // in the archive
	Stored, Deleted int // segments
	// Locked counts the needless segments that a lock or a missing permission has kept.
	Locked int
}

// Index stores all missing segments, and deletes those that no longer match the runs.
func (a *Archive) Index(ctx context.Context, o IndexOptions) (Indexed, error) {
	x, err := a.openIndex(ctx, 0)
	if err != nil {
		return Indexed{}, err
	} else if x.denied != nil {
		return Indexed{}, x.denied
	}
	if o.Rebuild {
		clear(x.byLast)
	}
	b, missing := &indexBuilder{index: x}, x.missing()
	for i, run := range missing {
		if err = b.build(ctx, run); err != nil {
			break // the deletions may make room
		} else if o.Progress != nil {
			o.Progress(i+1, len(missing))
		}
	}
	census := newestCensus(x.objects)
	if err == nil {
		census, err = x.storeCensus(ctx, clusterCensus{})
	}
	result := Indexed{Runs: len(x.listing.runs), Stored: b.stored}
	if err != nil && !errors.Is(err, store.ErrFull) {
		return result, err
	}
	for _, object := range x.objects {
		if !x.needless(object, census, o.Now) {
			continue
		}
		if err := a.store.Delete(ctx, object.Name); errors.Is(err, store.ErrRefused) {
			result.Locked++
		} else if err != nil {
			return result, err
		} else {
			result.Deleted++
		}
	}
	return result, err
}

func (x *index) needless(o store.Object, census clusterCensus, now time.Time) bool {
	if c, ok := parseCensusName(o.Name); ok {
		return c != census
	}
	if id, ok := parseSegmentName(o.Name); ok {
		return !slices.Contains(x.byLast[id.last], id)
	}
	return temporarySegmentPattern.MatchString(o.Name) && now.Sub(o.Modified) > abandonedAfter
}

// indexBuilder stores segments, one at a time.
type indexBuilder struct {
	*index
	next          *segment
	stored        int
	manifestBytes int64 // that it has read
}

// build stores the segment of a run, unless that would be too large, or its object cannot be replaced.
func (b *indexBuilder) build(ctx context.Context, last int) error {
	fulls := 0
	for _, t := range b.tiles(b.reach(last), last) {
		fulls += t.id.fulls
	}
	if fulls > segmentFullsMax {
		return nil
	}
	b.next = newSegment()
	if err := b.walk(ctx, b.reach(last), last, b); err != nil || len(b.next.runs) == 0 {
		return err
	}
	if b.level(last) > periodBits {
		if err := b.copyMarks(ctx); err != nil {
			return err
		}
	}
	content, err := b.next.encode()
	if err != nil || len(content) > storedSegmentBytesMax {
		return err
	}
	first := last - len(b.next.runs) + 1
	id := segmentID{b.to(first), b.to(last), b.fingerprint(first, last), b.next.fullCount()}
	if err := b.archive.store.Put(ctx, id.name(), content); err != nil {
		if errors.Is(err, store.ErrRefused) && slices.ContainsFunc(b.objects, func(o store.Object) bool { return o.Name == id.name() }) {
			return nil // a lock keeps a damaged segment, which must not hold up the later ones
		}
		return err
	}
	b.archive.unreadable.Delete(id)
	delete(b.oversized, id)
	b.byLast[id.last], b.stored = append(b.byLast[id.last], id), b.stored+1
	return nil
}

func (b *indexBuilder) visitSegment(_ context.Context, s *segment) error {
	b.next.addSegment(s)
	return nil
}

// visitManifest lets the segment begin after a damaged manifest, so that readers meet the damage themselves.
func (b *indexBuilder) visitManifest(_ context.Context, r readRun) error {
	if r.err != nil {
		b.next = newSegment()
		return nil
	}
	o, _ := b.listing.find(r.m.folder(), r.m.folder().manifest())
	b.manifestBytes += o.Size
	b.next.addManifest(r.m)
	return nil
}

// copyMarks saves readers a request for each finished detached part of a past period.
func (b *indexBuilder) copyMarks(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requestsMax)
	for _, st := range b.next.stretches {
		if !st.Head.Detached {
			continue
		}
		g.Go(func() (err error) {
			st.Done, err = b.archive.readDone(ctx, st.Head.FullID())
			if unusable(err) {
				return nil // it is unfinished, or readers meet the damage themselves
			}
			return err
		})
	}
	return g.Wait()
}
