package restore

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/kv/backup/frame"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// decodedFrameBytes is about the memory of a full frame's rows.
	decodedFrameBytes = 4 << 20
	aheadFramesMax    = 8
)

// fetch returns a function that opens the next frame of a section, or io.EOF.
type fetch func() (open pages, err error)

// aheadFrames returns how many frames of a tenant's keys or records are opened at a time.
func aheadFrames(pool *load.Pool) int {
	return max(1, min(pool.Width(), aheadFramesMax, pool.MemoryBytes()/16/decodedFrameBytes))
}

// MemoryBytes returns about how much of a pool's budget Into can use.
func (s *Source) MemoryBytes(pool *load.Pool) int {
	if s.Origin.Kind == KindClone { // its size is unknown
		return pool.MemoryBytes()
	}
	return int(min(s.Frames*decodedFrameBytes, uint64(pool.MemoryBytes())))
}

// depth returns how far a section of a tenant's whole state is read ahead.
func (s *Source) depth(section vipkvpb.BackupSection) int {
	if s.share.Pool == nil || section != frame.Keys && section != frame.Records {
		return 1
	}
	return aheadFrames(s.share.Pool)
}

// readAhead opens up to depth frames at once, while the caller works on the previous one. It fetches them one after the other,
// and not after an error. Close waits for these reads.
func (s *Source) readAhead(depth int, next fetch) pages {
	type page struct {
		rows []*vipkvpb.Change
		err  error
	}
	var ahead []chan page
	last := make(chan error, 1) // gets the result of the newest fetch
	last <- nil
	start := func() {
		previous, fetched, result := last, make(chan error, 1), make(chan page, 1)
		last, ahead = fetched, append(ahead, result)
		s.reading.Go(func() {
			var open pages
			p := page{err: <-previous}
			if p.err == nil {
				open, p.err = next()
			}
			if fetched <- p.err; p.err == nil {
				p.rows, p.err = open()
			}
			result <- p
		})
	}
	return func() ([]*vipkvpb.Change, error) {
		for len(ahead) < max(depth, 1) {
			start()
		}
		p := <-ahead[0]
		if ahead = slices.Delete(ahead, 0, 1); p.err != nil {
			return nil, p.err
		}
		if s.FramesRead.Add(1); depth > 0 {
			start()
		}
		return p.rows, nil
	}
}

// openRows opens a frame. During a load, the nodes take turns at that.
func (s *Source) openRows(ctx context.Context, o opener, at frame.Position, sealed []byte) (rows []*vipkvpb.Change, err error) {
	if _, local := o.(localOpener); local || s.share.Pool == nil {
		return o.rows(ctx, at, sealed)
	}
	err = s.share.OnAnyNode(ctx, len(sealed), func(ctx context.Context) error {
		rows, err = o.rows(ctx, at, sealed)
		return err
	})
	return rows, err
}
