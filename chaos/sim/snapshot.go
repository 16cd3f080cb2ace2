package sim

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/encoding/protodelim"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore"
	"github.com/vipkv/vipkv/raftstore/replica"
)

// snapshots holds the range snapshots that a store sends and receives. Their tables lie in the store's temporary
// file system, which a crash empties.
type snapshots struct {
	s    *store
	in   map[uint64]*inbound
	next uint64
}

// outbound is a range snapshot on the sender's side.
type outbound struct {
	replica.SendSnapshot
	tables bytes.Buffer // the chunks of the tables
	ended  bool
}

// inbound is a range snapshot on the receiver's side, from its offer until the core installs or drops it.
type inbound struct {
	id       uint64
	header   *internalpb.SnapshotHeader
	tables   []string
	answer   func(replica.Reservation)
	received bool
}

// snapshotPatience is the time after which either side gives up a snapshot.
const snapshotPatience = 4 * sec

func newSnapshots(s *store) *snapshots { return &snapshots{s: s, in: map[uint64]*inbound{}} }

// tableBytes is the size of a table. It is small, so that a range snapshot has several tables.
const tableBytes = 4 << 10

// start makes a range snapshot and offers it to the receiver. It makes the tables at once, and sends them when the
// receiver accepts.
func (n *snapshots) start(send replica.SendSnapshot) {
	s := n.s
	view := s.engine.NewView()
	defer view.Close()
	out := &outbound{SendSnapshot: send}
	state, err := replica.ReadState(view, send.Range)
	if err != nil { // the replica was destroyed meanwhile
		n.end(out, false)
		return
	}
	header, err := replica.SnapshotHeader(send.Template, state)
	if err == nil {
		add := func(c *internalpb.SnapshotChunk, _ uint64) error {
			_, err := protodelim.MarshalTo(&out.tables, c)
			return err
		}
		_, err = raftstore.Export(view, state.Desc, tableBytes, add)
	}
	if err != nil {
		s.c.k.fail("store %d: make a snapshot of range %d: %w", s.id, send.Range, err)
		return
	}
	data, err := gproto.Marshal(header)
	if err != nil {
		s.c.k.fail("store %d: encode a snapshot header: %w", s.id, err)
		return
	}
	s.after(snapshotPatience, "snapshot-patience", func() { n.end(out, false) })
	from, boot := int(s.id), s.boots
	to := s.c.store(send.ToStore)
	s.c.net.send(from, int(to.id), "snapshot-offer", data, func(data []byte) {
		to.happen(to.boots, func() {
			to.snaps.offer(data, func(r replica.Reservation) {
				s.c.net.send(int(to.id), from, "snapshot-answer", nil, func([]byte) {
					s.happen(boot, func() { n.answered(out, to, r) })
				})
			})
		})
	})
}

// answered handles the receiver's answer to an offer: it sends the tables, or gives up if the receiver refused.
func (n *snapshots) answered(out *outbound, to *store, r replica.Reservation) {
	if out.ended || !r.Accepted {
		n.end(out, false)
		return
	}
	s := n.s
	boot, from := s.boots, int(s.id)
	toBoot := to.boots
	s.after(between(s.r, 1*ms, 300*ms), "snapshot-tables", func() {
		s.c.net.send(from, int(to.id), "snapshot-tables", out.tables.Bytes(), func(data []byte) {
			to.happen(toBoot, func() {
				ok := to.snaps.receive(r.Snapshot, data)
				s.c.net.send(int(to.id), from, "snapshot-done", nil, func([]byte) {
					s.happen(boot, func() { n.end(out, ok) })
				})
			})
		})
	})
}

// end reports the result of a sent snapshot to the core, once.
func (n *snapshots) end(out *outbound, ok bool) {
	if out.ended {
		return
	}
	out.ended = true
	n.s.with(out.Range, func(c *replica.Core) { c.SnapshotSent(out.Range, out.ToReplica, ok) })
}

// offer handles an offered snapshot: it asks the core for a reservation.
func (n *snapshots) offer(data []byte, answer func(replica.Reservation)) {
	h := &internalpb.SnapshotHeader{}
	if err := gproto.Unmarshal(data, h); err != nil {
		n.s.c.k.fail("store %d: decode a snapshot header: %w", n.s.id, err)
		return
	}
	if !n.s.front.joined { // store.receive drops raft messages for the same reason
		answer(replica.Reservation{Reason: "the store is not open"})
		return
	}
	n.next++
	in := &inbound{id: n.next, header: h, answer: answer}
	n.in[in.id] = in
	n.s.c.count.offers++
	n.s.with(proto.RangeID(h.Message.RangeId), func(c *replica.Core) { c.ReserveSnapshot(in.id, h.Message, h.State) })
}

// reserved passes the core's answer to an offer on to the sender. It aborts an accepted snapshot if its tables do not
// arrive within snapshotPatience.
func (n *snapshots) reserved(r replica.Reservation) {
	in := n.in[r.Snapshot]
	if in == nil {
		n.s.c.k.fail("store %d: the core reserves a snapshot that was not offered", n.s.id)
		return
	}
	in.answer(r)
	if !r.Accepted {
		n.s.c.k.note("store %d refuses a snapshot of range %d: %s", n.s.id, in.header.Message.RangeId, r.Reason)
		delete(n.in, r.Snapshot)
		return
	}
	n.s.after(snapshotPatience, "snapshot-abort", func() {
		if !in.received {
			delete(n.in, in.id)
			id := proto.RangeID(in.header.Message.RangeId)
			n.s.with(id, func(c *replica.Core) { c.SnapshotAborted(id, in.id) })
		}
	})
}

// receive writes the tables to files and hands the range snapshot to the core.
func (n *snapshots) receive(id uint64, data []byte) bool {
	in := n.in[id]
	if in == nil || in.received {
		return false
	}
	in.received = true
	t, err := raftstore.NewImporter(n.s.fs, fmt.Sprintf("snapshot-%d", id))
	for r, complete := bytes.NewReader(data), false; err == nil && !complete; {
		c := &internalpb.SnapshotChunk{}
		if err = protodelim.UnmarshalFrom(r, c); err == nil {
			complete, err = t.Add(c)
		}
	}
	if err != nil {
		n.s.c.k.fail("store %d: receive tables: %w", n.s.id, err)
		return false
	}
	in.tables = t.Close()
	n.s.c.nemesis.moment(n.s, "received")
	n.s.with(proto.RangeID(in.header.Message.RangeId), func(c *replica.Core) {
		c.SnapshotReceived(id, in.header.Message)
	})
	return true
}

// take returns the tables of a received snapshot and forgets it. The engine removes the files.
func (n *snapshots) take(id uint64) ([]string, bool) {
	in := n.in[id]
	delete(n.in, id)
	if in == nil {
		return nil, false
	}
	return in.tables, in.received
}

// drop forgets a snapshot that the core no longer needs. Its tables may still be in flight.
func (n *snapshots) drop(id uint64) { delete(n.in, id) }
