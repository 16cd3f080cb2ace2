package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/frame"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// Work is counted in bytes of frames. A row and a tenant take about as long as so many bytes.
	rowWork, tenantWork = 128, 256 << 10
	// Tenants with up to smallWork keep the order of their ids, in which they share the reads of the archive.
	smallWork = 4 << 20
	// inflation is how many times larger a frame may be once it is opened.
	inflation = 8
	// piecesBytesMax is the usual size of the pieces of a detached part that a load holds. Those of the records dominate.
	piecesBytesMax = 16 << 20
	// describeTimeout bounds the time for which one tenant's key service can delay the start of all tenants.
	describeTimeout = 5 * time.Second
)

// NotPlannedError means that AllOptions.First has a tenant that the plan does not restore.
type NotPlannedError struct{ Name, Reason string }

func (e *NotPlannedError) Error() string {
	return fmt.Sprintf("tenant %q cannot be restored first: %s", e.Name, e.Reason)
}

// estimate is what a plan knows of a tenant before it restores it.
type estimate struct {
	place        int // in AllOptions.First, or else the length of that
	reserved     bool
	work         int64
	readingBytes int
}

// order estimates each tenant, and sorts Names.
func (p *Plan) order(ctx context.Context) error {
	first := p.options.First
	for _, name := range p.Names {
		p.estimates[name] = &estimate{place: len(first), work: tenantWork}
	}
	for i, name := range slices.Backward(first) {
		if e := p.estimates[name]; e != nil {
			e.place = i
		} else if at := slices.IndexFunc(p.Skipped, func(s Skipped) bool { return s.Name == name }); at >= 0 {
			return &NotPlannedError{name, p.Skipped[at].Reason}
		} else {
			return &NotPlannedError{name, "the backup has no such tenant"}
		}
	}
	var g errgroup.Group
	g.SetLimit(DefaultParallel)
	for _, name := range p.Names {
		if t := p.existing[name]; t == nil || t.Phase == vipkvpb.TenantPhase_TENANT_PHASE_RESTORING {
			g.Go(func() error { return p.estimate(ctx, name, p.estimates[name]) })
		}
	}
	_ = g.Wait() // Run reads each tenant again, and reports the error as that tenant's outcome
	slices.SortStableFunc(p.Names, func(a, b string) int { return p.estimates[a].compare(p.estimates[b]) })
	for _, e := range p.estimates {
		p.Progress.total += e.work
	}
	return ctx.Err()
}

// MemoryBytes returns about how much of its budget Run can use.
func (p *Plan) MemoryBytes() int {
	var bytes int64
	for _, e := range p.estimates {
		if e.work > smallWork { // the others hold little at a time, however many they are
			bytes += inflation * e.work
		}
	}
	return int(min(bytes, int64(p.Target.Pool.MemoryBytes())))
}

func (e *estimate) compare(other *estimate) int {
	switch {
	case e.place != other.place:
		return e.place - other.place
	case e.reserved == other.reserved:
		return cmp.Compare(max(e.work, smallWork), max(other.work, smallWork))
	case e.reserved:
		return -1
	}
	return 1
}

// estimate fills in e as far as the tenant can be read.
func (p *Plan) estimate(ctx context.Context, name string, e *estimate) error {
	t, chain, err := p.Catalog.FindIn(ctx, p.options.Cluster, cmp.Or(p.domains[name], name), p.options.At)
	if err != nil {
		return err
	}
	chain = chain.UpTo(cmp.Or(p.options.At, chain.Last()))
	for _, part := range chain {
		e.work += max(part.Bytes(), fullFrames(part)*frameBytes/inflation) + rowWork*int64(part.Rows)
	}
	e.readingBytes = readingBytes(chain, aheadFrames(p.Target.Pool))
	if len(p.Names) == 1 || e.place < len(p.options.First) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	d, err := describePart(ctx, p.backup, t, chain[len(chain)-1])
	e.reserved = d.GetRecord().GetQuota().GetReservedUnitsPerSecond() > 0
	return err
}

// fullFrames returns about how many frames of a part are full. It shows the size of rows that compress very well.
func fullFrames(p *archive.Part) int64 {
	if p.From != 0 { // each range with a change has a frame
		return 0
	}
	return int64(max(p.FrameCount(frame.Keys, frame.Records)-2, 0))
}

// readingBytes estimates the memory for reading a chain: a decoded frame of each part, and those that are read ahead.
func readingBytes(chain archive.Chain, ahead int) int {
	const rowBytes = 256
	var total int64
	if chain[0].Detached {
		total = min(chain[0].Bytes(), piecesBytesMax)
	}
	for _, p := range chain {
		frames := int64(1)
		if p.From == 0 {
			frames += int64(min(ahead, p.FrameCount(frame.Keys, frame.Records)))
		}
		if p.Rows > 0 {
			total += min(max(inflation*p.Bytes(), fullFrames(p)*frameBytes)+rowBytes*int64(min(p.Rows, decodedFrameBytes)), frames*decodedFrameBytes)
		}
	}
	return int(total)
}
