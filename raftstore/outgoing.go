package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// After a failure, a sender pauses before it tells raft, which would retry soon after. The pause is sendFailurePause
// divided among the waiting range snapshots, so that a long queue of refused ones delays the others only by seconds.
// sendFailurePauseMin limits the rate of offers.
const (
	sendFailurePause    = 200 * time.Millisecond
	sendFailurePauseMin = 5 * time.Millisecond
)

// stallTimeout is the time without progress after which a range snapshot is aborted. Without it, an unreachable
// receiver could block a sender goroutine until Config.SnapshotTimeout.
const stallTimeout = 30 * time.Second

// runSends sends range snapshots, one at a time, until ctx ends. Run starts SendSlots of these senders.
func (s *Store) runSends(ctx context.Context) {
	for {
		snap, ok := s.sends.take(ctx)
		if !ok {
			return
		}
		sent := s.worthSending(snap) && s.sendAndLog(ctx, snap)
		s.workerOf(snap.Range).post(func(c *replica.Core) {
			c.SnapshotSent(snap.Range, snap.ToReplica, sent)
		})
	}
}

// worthSending reports whether a range snapshot can still succeed after its wait in the queue. The receiver would
// discard a snapshot from a former leader, and a store that has failed could block the sender for stallTimeout.
func (s *Store) worthSending(snap replica.SendSnapshot) bool {
	st, ok := s.Status(snap.Range)
	view := s.liveness.view.Load()
	return ok && st.Leads && view != nil && !view.Pairs[snap.ToStore].Silent
}

// sendAndLog sends a range snapshot, and reports whether it was installed. After a failure, it pauses.
func (s *Store) sendAndLog(ctx context.Context, snap replica.SendSnapshot) bool {
	start := time.Now()
	size, err := s.sendSnapshot(ctx, snap)
	attrs := []any{slog.Uint64("range", uint64(snap.Range)),
		slog.Uint64("store", uint64(snap.ToStore)),
		slog.Uint64("bytes", size), slog.Duration("took", time.Since(start))}
	if err != nil {
		s.metrics.snapshotsFailed.Inc()
		level, pause := slog.LevelDebug, sendFailurePause/time.Duration(1+s.sends.length())
		if s.sends.mayLogFailure(time.Now()) {
			level = slog.LevelInfo
		}
		s.cfg.Logger.Log(ctx, level, "range snapshot failed", append(attrs, slog.Any("error", err))...)
		_ = wait.Real{}.Sleep(ctx, max(pause, sendFailurePauseMin))
		return false
	}
	s.metrics.snapshotsSent.Inc()
	s.metrics.snapshotBytes.Add(float64(size))
	s.cfg.Logger.Info("range snapshot sent", attrs...)
	return true
}

// sendSnapshot sends one range snapshot and returns its uncompressed size in bytes. Raft's metadata, the range's state
// and the data all come from one view.
func (s *Store) sendSnapshot(ctx context.Context, snap replica.SendSnapshot) (size uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SnapshotTimeout)
	defer cancel()
	view := s.NewView()
	defer func() { err = errors.Join(err, view.Close()) }()
	header, err := snapshotHeader(view, snap)
	if err != nil {
		return 0, err
	}
	stall := time.AfterFunc(stallTimeout, cancel)
	defer stall.Stop()
	stream, err := s.cfg.Transport.Snapshot(ctx, snap.ToStore)
	if err != nil {
		return 0, err
	}
	send := func(c *internalpb.SnapshotChunk) error {
		stall.Reset(stallTimeout)
		err := stream.Send(c)
		if errors.Is(err, io.EOF) { // the receiver has ended the stream; its last message has the reason
			var answer *internalpb.SnapshotResponse
			if answer, err = stream.Recv(); err == nil {
				err = fmt.Errorf("ended by the receiver: %s", answer.Reason)
			}
		}
		return err
	}
	if err := send(&internalpb.SnapshotChunk{
		Kind: &internalpb.SnapshotChunk_Header{Header: header}}); err != nil {
		return 0, err
	}
	answer, err := stream.Recv()
	if err != nil {
		return 0, err
	}
	if !answer.Accepted {
		return 0, fmt.Errorf("refused: %s", answer.Reason)
	}
	began := time.Now()
	size, err = Export(view, header.State, s.cfg.SnapshotTableBytes,
		func(c *internalpb.SnapshotChunk, total uint64) error {
			if err := send(c); err != nil {
				return err
			}
			// Limit the rate: due is the time that total bytes should take at SnapshotBytesPerSecond.
			due := time.Duration(float64(total) / float64(s.cfg.SnapshotBytesPerSecond) * float64(time.Second))
			if ahead := due - time.Since(began); ahead > 0 {
				_ = wait.Real{}.Sleep(ctx, ahead)
			}
			return ctx.Err()
		})
	if err != nil {
		return size, err
	}
	stall.Reset(stallTimeout)
	if answer, err = stream.Recv(); err != nil {
		return size, err
	}
	if !answer.Installed {
		return size, fmt.Errorf("not installed: %s", answer.Reason)
	}
	return size, stream.CloseSend()
}

// snapshotHeader returns the header of a range snapshot that is made from view.
func snapshotHeader(
	view storage.Reader, snap replica.SendSnapshot,
) (*internalpb.SnapshotHeader, error) {
	state, err := replica.ReadState(view, snap.Range)
	if err != nil {
		return nil, err
	}
	header, err := replica.SnapshotHeader(snap.Template, state)
	if err == nil && len(header.State.HeldEnd) > 0 { // the range's size covers more than the snapshot
		header.ApproximateBytes, err = heldBytes(view, header.State)
	}
	return header, err
}
