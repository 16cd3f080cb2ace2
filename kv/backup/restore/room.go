package restore

import (
	"context"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/backup/archive"
	"github.com/vipkv/vipkv/kv/backup/restore/load"
)

// roughBytes guesses how much a part adds to a replica. Frames are compressed as a whole, and stored values one by one.
func roughBytes(p *archive.Part) uint64 {
	return uint64(max(p.Bytes(), fullFrames(p)*frameBytes/2)) + encryption.Overhead*p.Rows
}

// checkRoom refuses a target that cannot fit on the disks. open returns the source's state.
func (s *Source) checkRoom(ctx context.Context, to Target, open func() (state, error)) error {
	return to.Pool.CheckRoom(ctx, load.Need{Tenant: to.Name, Policy: s.newest.Policy, RoughBytes: s.roughBytes, Measure: func(size *load.Size) {
		st, err := open()
		defer s.FramesRead.Store(s.FramesRead.Load())
		if err == nil && s.SkipBrokenStreams {
			st, _, err = st.withoutBroken()
		}
		if err == nil {
			_ = st.copyTo(size) // see load.Need
		}
	}})
}
