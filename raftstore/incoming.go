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

// snapshotRetryAfterMs is the retry delay that a refusal of a range snapshot suggests to the sender.
const snapshotRetryAfterMs = 500

// tableOverheadBytes is more than the format of tables adds to a small range.
const tableOverheadBytes = 1 << 20

// snapshotStream is the receiver's end of the gRPC stream that carries a range snapshot.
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
	lastID uint64               // the id of the newest download
	m      map[uint64]*download // by id
}

// download is one range snapshot in flight.
type download struct {
	id uint64 // the reservation's id: see Core.ReserveSnapshot
	// tables lists the paths of the received files. ReceiveSnapshot sets it before it posts SnapshotReceived, and the
	// log writer reads it afterwards.
	tables []string
	answer chan replica.Reservation // capacity 1: the core's answer to ReserveSnapshot
	done   chan error               // capacity 1: the result; nil means installed
}

// newIncoming returns an incoming without downloads. It removes the files of range snapshots that a crash has left
// behind.
func newIncoming(s *Store) (*incoming, error) {
	if err := s.cfg.FS.RemoveAll(s.cfg.SnapshotDir); err != nil {
		return nil, fmt.Errorf("clear %s: %w", s.cfg.SnapshotDir, err)
	}
	if err := s.cfg.FS.MkdirAll(s.cfg.SnapshotDir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory %s: %w", s.cfg.SnapshotDir, err)
	}
	return &incoming{s: s, slots: make(chan struct{}, s.cfg.ReceiveSlots), m: map[uint64]*download{}}, nil
}

func (in *incoming) add() *download {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.lastID++
	dl := &download{
		id: in.lastID, answer: make(chan replica.Reservation, 1), done: make(chan error, 1)}
	in.m[dl.id] = dl
	return dl
}

func (in *incoming) get(id uint64) *download {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.m[id]
}

// reserved passes the core's answer to the ReceiveSnapshot call that waits for it.
func (in *incoming) reserved(r replica.Reservation) {
	if dl := in.get(r.Snapshot); dl != nil {
		dl.answer <- r
	}
}

// finish reports the result of a range snapshot to the ReceiveSnapshot call that waits for it. Only the first result
// counts.
func (in *incoming) finish(id uint64, err error) {
	if dl := in.get(id); dl != nil {
		select {
		case dl.done <- err:
		default: // there is a result already
		}
	}
}

// forget removes a download and its remaining files.
func (in *incoming) forget(dl *download) {
	in.mu.Lock()
	delete(in.m, dl.id)
	in.mu.Unlock()
	for _, t := range dl.tables {
		_ = in.s.cfg.FS.Remove(t) // fails if the table was installed; Open removes leftovers
	}
}

// takeSlot takes a slot for a range snapshot of the given size and returns "", or returns the reason for refusing it.
func (in *incoming) takeSlot(bytes uint64) (refusal string) {
	if !in.s.Space().fits(bytes) {
		return "the receiver has too little free disk space"
	}
	select {
	case in.slots <- struct{}{}:
		return ""
	default:
		return "the receiver is busy with other range snapshots"
	}
}

// ReceiveSnapshot receives one range snapshot. It answers the sender twice: first to accept or refuse the snapshot,
// before any data is sent, and again once the snapshot is installed or discarded. It writes the data to files as it
// arrives, so it holds only one chunk in memory. The stream may carry a table to stage instead.
func (s *Store) ReceiveSnapshot(stream snapshotStream) error {
	first, err := stream.Recv()
	if err != nil {
		return fmt.Errorf("receive a range snapshot: %w", err)
	}
	if h := first.GetStage(); h != nil {
		return s.receiveStaged(stream, h)
	}
	h := first.GetHeader()
	if h.GetMessage() == nil || h.GetState().GetDesc() == nil {
		return errors.New("receive a range snapshot: no header")
	}
	refuse := func(reason string) error {
		return stream.Send(&internalpb.SnapshotResponse{
			Reason: reason, RetryAfterMs: snapshotRetryAfterMs})
	}
	dl := s.incoming.add()
	defer s.incoming.forget(dl)
	id := proto.RangeID(h.Message.RangeId)
	w := s.workerOf(id)
	// The core must see even an offer that the store has no room for: it may catch up from the log instead.
	fits := s.Space().fits(h.ApproximateBytes)
	w.post(func(c *replica.Core) { c.ReserveSnapshot(dl.id, h, fits) })
	select {
	case r := <-dl.answer:
		if !r.Accepted {
			return refuse(r.Reason)
		}
	case <-s.stopped:
		return ErrStopped
	}
	abort := func(c *replica.Core) { c.SnapshotAborted(id, dl.id) }
	if refusal := s.incoming.takeSlot(h.ApproximateBytes); refusal != "" {
		w.post(abort)
		return refuse(refusal)
	}
	defer func() { <-s.incoming.slots }()
	err = stream.Send(&internalpb.SnapshotResponse{Accepted: true})
	if err == nil {
		err = s.receiveTables(stream, dl, h.ApproximateBytes)
	}
	if err != nil {
		w.post(abort)
		return fmt.Errorf("receive a snapshot of range %d: %w", id, err)
	}
	w.post(func(c *replica.Core) { c.SnapshotReceived(dl.id, h.Message) })
	select { // the core now owns the tables, so wait for it even if the stream ends
	case err := <-dl.done:
		if err != nil {
			return stream.Send(&internalpb.SnapshotResponse{Accepted: true, Reason: err.Error()})
		}
		return stream.Send(&internalpb.SnapshotResponse{Accepted: true, Installed: true})
	case <-s.stopped:
		return ErrStopped
	}
}

// receiveTables writes the tables of a range snapshot to files. Its announced size lacks the range's journal, which can be far
// larger, and which the engine may copy once. So a snapshot that outgrows that size must fit twice.
func (s *Store) receiveTables(stream snapshotStream, dl *download, announced uint64) error {
	fs, space, received := s.cfg.FS, s.Space(), uint64(0)
	in, err := NewImporter(fs, fs.PathJoin(s.cfg.SnapshotDir, fmt.Sprintf("in-%d", dl.id)))
	if err != nil {
		return err
	}
	defer func() { dl.tables = in.Close() }()
	pace := snapshotPace{rate: &s.receiveRate, yield: s.cfg.Yield}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return errors.New("the sender closed the stream before the last table")
		}
		if err != nil {
			return err
		}
		if complete, err := in.Add(chunk); complete || err != nil {
			return err
		}
		if chunk.GetData() != nil {
			if received += uint64(len(in.buf)); received > 2*announced+tableOverheadBytes && !space.fits(2*received) {
				return errors.New("the receiver has too little free disk space for the range's journal")
			}
			if err := pace.after(stream.Context(), uint64(len(in.buf))); err != nil {
				return err
			}
		}
	}
}
