package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// After a failure, a sender pauses before it tells raft, which would retry soon after. The pause is sendFailurePause
// divided by one plus the length of the queue, so that many refused snapshots delay the others only by seconds. It is
// at least sendFailurePauseMin, which limits the rate of offers.
const (
	sendFailurePause    = 200 * time.Millisecond
	sendFailurePauseMin = 5 * time.Millisecond
)

var errRefused = errors.New("refused")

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
		if !errors.Is(err, errRefused) || s.sends.mayLogRefusal(time.Now()) {
			s.cfg.Logger.Info("range snapshot failed", append(attrs, slog.Any("error", err))...)
		}
		pause := sendFailurePause / time.Duration(1+s.sends.length())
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
	header, err := s.heldSizes.header(view, snap)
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
		return 0, fmt.Errorf("%w: %s", errRefused, answer.Reason)
	}
	var paid uint64
	pace := snapshotPace{rate: &s.sendRate, yield: s.cfg.Yield}
	size, err = Export(view, header.State, s.cfg.SnapshotTableBytes,
		func(c *internalpb.SnapshotChunk, total uint64) error {
			if err := send(c); err != nil {
				return err
			}
			bytes := total - paid
			paid = total
			return pace.after(ctx, bytes)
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

// heldSizes remembers the sizes of shortened range snapshots (I20 of package replica). Measuring one reads all its
// data, and a refused snapshot is offered again and again. The zero value is ready to use.
type heldSizes struct {
	byRange sync.Map // proto.RangeID to heldSize
}

// heldSize is the size of a range's data below end, at an applied index.
type heldSize struct {
	applied uint64
	end     string
	bytes   uint64
}

// header returns the header of a range snapshot that is made from view.
func (h *heldSizes) header(
	view storage.Reader, snap replica.SendSnapshot,
) (*internalpb.SnapshotHeader, error) {
	state, err := replica.ReadState(view, snap.Range)
	if err != nil {
		return nil, err
	}
	header, err := replica.SnapshotHeader(snap.Template, state)
	if err != nil || len(header.State.HeldEnd) == 0 {
		return header, err
	}
	stored, _ := h.byRange.Load(snap.Range)
	size, _ := stored.(heldSize)
	if end := string(header.State.HeldEnd); size.applied != state.AppliedIndex || size.end != end {
		size = heldSize{applied: state.AppliedIndex, end: end}
		if size.bytes, err = heldBytes(view, header.State); err != nil {
			return nil, err
		}
		h.byRange.Store(snap.Range, size)
	}
	header.ApproximateBytes = size.bytes
	return header, nil
}
