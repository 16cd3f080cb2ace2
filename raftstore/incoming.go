package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/replica"
)

var errNotWanted = errors.New("the replica no longer needs the range snapshot")

// snapshotStream is the receiver's end of a range snapshot.
type snapshotStream interface {
	Context() context.Context
	Recv() (*internalpb.SnapshotChunk, error)
	Send(*internalpb.SnapshotResponse) error
}

// incoming holds the range snapshots that this store is receiving.
type incoming struct {
	s     *Store
	slots chan struct{} // one element for each range snapshot in flight; capacity ReceiveSlots

	mu     sync.Mutex
	lastID uint64 // the last id
	m      map[uint64]*download
}

// download is one range snapshot in flight.
type download struct {
	id uint64 // the reservation's id: see Core.ReserveSnapshot
	// tables lists the files. The goroutine of the stream sets it before it posts SnapshotReceived. Then the log writer
	// reads it.
	tables []string
	answer chan replica.Reservation // capacity 1: the core's answer to ReserveSnapshot
	done   chan error               // capacity 1: nil when the range snapshot is installed
}

// newIncoming removes the files of range snapshots that a crash has left behind.
func newIncoming(s *Store) (*incoming, error) {
	if err := s.cfg.FS.RemoveAll(s.cfg.SnapshotDir); err != nil {
		return nil, fmt.Errorf("clear %s: %w", s.cfg.SnapshotDir, err)
	}
	if err := s.cfg.FS.MkdirAll(s.cfg.SnapshotDir, 0o700); err != nil {
		return nil, fmt.Errorf("make %s: %w", s.cfg.SnapshotDir, err)
	}
	return &incoming{s: s, slots: make(chan struct{}, s.cfg.ReceiveSlots), m: map[uint64]*download{}}, nil
}

func (in *incoming) add() *download {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.lastID++
	b := &download{id: in.lastID, answer: make(chan replica.Reservation, 1), done: make(chan error, 1)}
	in.m[b.id] = b
	return b
}

func (in *incoming) get(id uint64) *download {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.m[id]
}

func (in *incoming) reserved(r replica.Reservation) {
	if b := in.get(r.Snapshot); b != nil {
		b.answer <- r
	}
}

func (in *incoming) tables(id uint64) []string {
	if b := in.get(id); b != nil {
		return b.tables
	}
	return nil
}

// finish reports the result of a range snapshot to the goroutine of its stream. Only the first result counts.
func (in *incoming) finish(id uint64, err error) {
	if b := in.get(id); b != nil {
		select {
		case b.done <- err:
		default: // there is a result already
		}
	}
}

// forget removes a download and its remaining files.
func (in *incoming) forget(b *download) {
	in.mu.Lock()
	delete(in.m, b.id)
	in.mu.Unlock()
	for _, t := range b.tables {
		_ = in.s.cfg.FS.Remove(t) // fails if the table was installed; Open removes leftovers
	}
}

// ReceiveSnapshot receives one range snapshot. It accepts or refuses the header before the sender reads any data, and
// answers again once the range snapshot is installed. It holds one chunk and one table's buffer in memory.
func (s *Store) ReceiveSnapshot(stream snapshotStream) error {
	first, err := stream.Recv()
	if err != nil {
		return fmt.Errorf("receive a range snapshot: %w", err)
	}
	h := first.GetHeader()
	if h.GetMessage() == nil || h.GetState().GetDesc() == nil {
		return errors.New("receive a range snapshot: no header")
	}
	if !s.Space().fits(h.ApproximateBytes) {
		return stream.Send(&internalpb.SnapshotResponse{
			Reason: "the disk has no space for it", RetryAfterMs: 500})
	}
	select {
	case s.incoming.slots <- struct{}{}:
		defer func() { <-s.incoming.slots }()
	default:
		return stream.Send(&internalpb.SnapshotResponse{Reason: "all slots are taken", RetryAfterMs: 500})
	}
	b := s.incoming.add()
	defer s.incoming.forget(b)
	id := proto.RangeID(h.Message.RangeId)
	w := s.workerOf(id)
	w.post(func(c *replica.Core) { c.ReserveSnapshot(b.id, h.Message, h.State) })
	select {
	case r := <-b.answer:
		if !r.Accepted {
			return stream.Send(&internalpb.SnapshotResponse{Reason: r.Reason, RetryAfterMs: 500})
		}
	case <-s.stopped:
		return ErrStopped
	}
	err = stream.Send(&internalpb.SnapshotResponse{Accepted: true})
	if err == nil {
		err = s.receiveTables(stream, b)
	}
	if err != nil {
		w.post(func(c *replica.Core) { c.SnapshotAborted(id, b.id) })
		return fmt.Errorf("receive a snapshot of range %d: %w", id, err)
	}
	message := h.Message
	w.post(func(c *replica.Core) { c.SnapshotReceived(b.id, message) })
	select { // the core now owns the tables, so wait for it even if the stream ends
	case err := <-b.done:
		if err != nil {
			return stream.Send(&internalpb.SnapshotResponse{Accepted: true, Reason: err.Error()})
		}
		return stream.Send(&internalpb.SnapshotResponse{Accepted: true, Installed: true})
	case <-s.stopped:
		return ErrStopped
	}
}

// receiveTables writes the tables of a range snapshot to files.
func (s *Store) receiveTables(stream snapshotStream, b *download) error {
	fs := s.cfg.FS
	in, err := NewImporter(fs, fs.PathJoin(s.cfg.SnapshotDir, fmt.Sprintf("in-%d", b.id)))
	if err != nil {
		return err
	}
	defer func() { b.tables = in.Close() }()
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return errors.New("the sender stopped half-way")
		}
		if err != nil {
			return err
		}
		if complete, err := in.Add(chunk); complete || err != nil {
			return err
		}
	}
}
