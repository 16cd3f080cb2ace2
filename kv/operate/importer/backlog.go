package importer

import (
	"cmp"
	"context"
	"time"
)

// A file in the order of time interleaves its conversations, and an append serves only one. Few parsed messages fit into memory,
// so most appends would carry a single record. A worker therefore keeps many more in a packed form, grouped by conversation.

const (
	backlogBytesMax = 48 << 20         // of all workers together
	backlogAgeMax   = 10 * time.Second // for a pipe that is slow, but never silent

	// The memory that a group and a message need besides their names and content.
	groupOverheadBytes, packedOverheadBytes = 192, 48
)

// backlog holds the messages that a worker has not passed to their streams yet.
type backlog struct {
	groups map[string]*group // by tenant and conversation
	order  []*group          // by their first message
	bytes  int
	since  time.Duration // by the inputClock
}

// group has consecutive messages of one conversation.
type group struct {
	tenantState
	id     string
	packed [][]byte
}

// collect adds a message to the backlog. It appends the conversation's messages if they fill a batch, and makes room if the backlog is full.
func (w *worker) collect(ctx context.Context, j job) error {
	b, id := &w.backlog, j.streamID()
	if b.groups == nil {
		b.groups, b.since = make(map[string]*group), w.im.input.now()
	}
	g := b.groups[id]
	if g == nil {
		g = &group{tenantState: j.tenantState, id: id}
		b.groups[id], b.order, b.bytes = g, append(b.order, g), b.bytes+len(id)+groupOverheadBytes
	}
	packed := j.pack()
	g.packed, b.bytes = append(g.packed, packed), b.bytes+len(packed)+packedOverheadBytes
	w.im.memory.Release(j.memoryBytes())
	switch {
	case w.im.input.now()-b.since > backlogAgeMax:
		return w.appendBacklog(ctx)
	case len(g.packed) >= w.im.Batch:
		if err := w.appendGroup(ctx, g); err != nil {
			return err
		}
	}
	return w.makeRoom(ctx)
}

// makeRoom appends the oldest groups of a full backlog. Appending all would hold up the reader, and with it the other workers.
// It would also leave half of the memory unused on average.
func (w *worker) makeRoom(ctx context.Context) error {
	for b := &w.backlog; b.bytes > cmp.Or(w.im.backlogBytesMax, backlogBytesMax)/w.im.Parallel; {
		g := b.order[0]
		if err := w.appendGroup(ctx, g); err != nil {
			return err
		}
		delete(b.groups, g.id)
		b.order[0] = nil
		b.order, b.bytes = b.order[1:], b.bytes-len(g.id)-groupOverheadBytes
	}
	return nil
}

func (w *worker) appendBacklog(ctx context.Context) error {
	for _, g := range w.backlog.order {
		if err := w.appendGroup(ctx, g); err != nil {
			return err
		}
	}
	w.backlog = backlog{}
	return nil
}

// appendGroup appends the messages of a group, and empties it.
func (w *worker) appendGroup(ctx context.Context, g *group) error {
	if len(g.packed) == 0 {
		return nil
	}
	s, err := w.streamOf(job{unpack(g.packed[0]), g.tenantState})
	if err != nil {
		return err
	}
	before := s.done()
	defer func() { w.im.Progress.done.Add(s.done() - before) }()
	for _, packed := range g.packed {
		if err := s.add(ctx, unpack(packed)); err != nil {
			return err
		}
		w.backlog.bytes -= len(packed) + packedOverheadBytes
	}
	g.packed = nil
	if len(s.pending) == 0 {
		return nil
	}
	return s.flush(ctx)
}
