package raftstore

import (
	"context"
	"log/slog"
	"time"

	"github.com/vipkv/vipkv/raftstore/replica"
)

// Space describes a store's disk. All sizes are 0 on a file system that does not report them.
type Space struct {
	TotalBytes, FreeBytes uint64
	// ReserveBytes is the free space that new data must not use. Deletions, compactions and Raft's own records need
	// this space. ReserveBytes is a quarter larger while Low is true, so that Low does not flip back and forth with
	// every small deletion.
	ReserveBytes uint64
	// Low is true while FreeBytes is less than ReserveBytes.
	Low bool
}

// DiskReserve returns the default reserve: a twentieth of the disk, at least 256 MiB and at most 8 GiB, but never
// more than a fifth of the disk.
func DiskReserve(totalBytes uint64) uint64 {
	return min(max(totalBytes/20, 256<<20), 8<<30, totalBytes/5)
}

// fits reports whether a range snapshot of the given size would leave at least half of the reserve free. A snapshot may
// use the other half, because a leader sends a snapshot to a store that is low on space only if the range needs that
// store for a quorum.
func (s Space) fits(bytes uint64) bool {
	return s.TotalBytes == 0 || s.FreeBytes >= s.ReserveBytes/2+bytes
}

// Space returns the result of the last check of the store's disk.
func (s *Calls) Space() Space {
	if p := s.space.Load(); p != nil {
		return *p
	}
	return Space{}
}

// SetSpace records the result of a check of the disk, which Space then returns.
func (s *Calls) SetSpace(space Space) { s.space.Store(&space) }

// SetDiskReserve overrides Config.DiskReserveBytes, from the next check of the disk on.
func (s *Store) SetDiskReserve(bytes uint64) { s.diskReserve.Store(&bytes) }

// checkSpace measures the free disk space and reports whether Space.Low has changed.
func (s *Store) checkSpace() (changed bool) {
	usage, err := s.cfg.FS.GetDiskUsage(s.cfg.SnapshotDir)
	if err != nil { // an in-memory file system does not report its usage
		return false
	}
	before := s.Space()
	space := Space{TotalBytes: usage.TotalBytes, FreeBytes: usage.AvailBytes,
		ReserveBytes: s.cfg.DiskReserveBytes}
	if changed := s.diskReserve.Load(); changed != nil {
		space.ReserveBytes = *changed
	}
	if space.ReserveBytes == 0 {
		space.ReserveBytes = DiskReserve(space.TotalBytes)
	}
	if before.Low {
		space.ReserveBytes += space.ReserveBytes / 4
	}
	space.Low = space.FreeBytes < space.ReserveBytes
	s.SetSpace(space)
	return space.Low != before.Low
}

// runSpace checks the disk at each DiskInterval until ctx ends, and notifies the cores when Space.Low changes.
func (s *Store) runSpace(ctx context.Context) {
	t := time.NewTicker(s.cfg.DiskInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		if !s.checkSpace() {
			continue
		}
		space := s.Space()
		attrs := []any{slog.Uint64("free_bytes", space.FreeBytes),
			slog.Uint64("reserve_bytes", space.ReserveBytes)}
		if space.Low {
			s.cfg.Logger.Warn("the disk is nearly full: this store takes no new data", attrs...)
		} else {
			s.cfg.Logger.Info("the disk has space again", attrs...)
		}
		s.broadcast(func(c *replica.Core) { c.SetLowDisk(space.Low) })
	}
}
