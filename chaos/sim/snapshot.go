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

// inbound is a range snapshot at the receiver, from its offer until the core installs or drops it. Its tables
// lie in the store's temporary file system, which a crash empties.
type inbound struct {
	message  *internalpb.RaftMessage
	tables   []string
	answer   func(replica.Reservation) // sends the core's answer to the offer back to the sender
	received bool                      // all tables have arrived
}

// snapshotTimeout is the time after which the sender or the receiver abandons a range snapshot.
const snapshotTimeout = 4 * sec

// tableBytes is the target size of one table (a file of sorted keys) in a range snapshot. It is small, so that a range
// snapshot has several tables.
const tableBytes = 4 << 10

// sendSnapshot makes a range snapshot and offers it to the receiver. It builds the tables immediately, but sends them
// only after the receiver has accepted.
func (s *store) sendSnapshot(send replica.SendSnapshot) {
	ended := false
	end := func(ok bool) { // reports the result to the core, once
		if !ended {
			ended = true
			s.withCore(send.Range, func(c *replica.Core) { c.SnapshotSent(send.Range, send.ToReplica, ok) })
		}
	}
	view := s.engine.NewView()
	defer view.Close()
	state, err := replica.ReadState(view, send.Range)
	if err != nil { // the replica was destroyed meanwhile
		end(false)
		return
	}
	h := must(replica.SnapshotHeader(send.Template, state))
	header := must(gproto.Marshal(h))
	var tables bytes.Buffer
	add := func(c *internalpb.SnapshotChunk, _ uint64) error {
		_, err := protodelim.MarshalTo(&tables, c)
		return err
	}
	must(raftstore.Export(view, h.State, tableBytes, add))

	to, boot := s.c.store(send.ToStore), s.boots
	reply := func(kind string, handle func()) {
		s.c.net.send(int(to.id), int(s.id), kind, nil, func([]byte) { s.runIfAlive(boot, handle) })
	}
	answered := func(r replica.Reservation) {
		if ended || !r.Accepted {
			end(false)
			return
		}
		toBoot := to.boots
		s.after(between(s.r, 1*ms, 300*ms), "snapshot-tables", func() {
			s.c.net.send(int(s.id), int(to.id), "snapshot-tables", tables.Bytes(), func(data []byte) {
				to.runIfAlive(toBoot, func() {
					ok := to.receiveTables(r.Snapshot, data)
					reply("snapshot-done", func() { end(ok) })
				})
			})
		})
	}
	answer := func(r replica.Reservation) { reply("snapshot-answer", func() { answered(r) }) }
	s.after(snapshotTimeout, "snapshot-patience", func() { end(false) })
	s.c.net.send(int(s.id), int(to.id), "snapshot-offer", header, func(data []byte) {
		to.runIfAlive(to.boots, func() { to.receiveOffer(data, answer) })
	})
}

// receiveOffer asks the core to reserve the span of an offered range snapshot. answer receives the core's decision.
func (s *store) receiveOffer(header []byte, answer func(replica.Reservation)) {
	if !s.front.joined { // as in store.receive, a store accepts nothing before it has joined
		answer(replica.Reservation{Reason: "the store is not open"})
		return
	}
	h := &internalpb.SnapshotHeader{}
	mustSucceed(gproto.Unmarshal(header, h))
	s.lastOffer++
	s.inbound[s.lastOffer] = &inbound{message: h.Message, answer: answer}
	s.c.count("range snapshots offered")
	id := proto.RangeID(h.Message.RangeId)
	s.withCore(id, func(c *replica.Core) { c.ReserveSnapshot(s.lastOffer, h, true) })
}

// answerOffer tells the sender whether the core has accepted its offer of a snapshot. It aborts an accepted snapshot if
// its tables do not arrive within snapshotTimeout.
func (s *store) answerOffer(r replica.Reservation) {
	in := s.inbound[r.Snapshot]
	id := proto.RangeID(in.message.RangeId)
	in.answer(r)
	if !r.Accepted {
		s.c.k.logf("store %d refuses a snapshot of range %d: %s", s.id, id, r.Reason)
		delete(s.inbound, r.Snapshot)
		return
	}
	s.after(snapshotTimeout, "snapshot-abort", func() {
		if !in.received {
			delete(s.inbound, r.Snapshot)
			s.withCore(id, func(c *replica.Core) { c.SnapshotAborted(id, r.Snapshot) })
		}
	})
}

// receiveTables writes the tables to files and hands the snapshot to the core. It returns false if none is expected.
func (s *store) receiveTables(snapshot uint64, data []byte) bool {
	in := s.inbound[snapshot]
	if in == nil || in.received {
		return false
	}
	t := must(raftstore.NewImporter(s.fs, fmt.Sprintf("snapshot-%d", snapshot)))
	for r, complete := bytes.NewReader(data), false; !complete; {
		c := &internalpb.SnapshotChunk{}
		mustSucceed(protodelim.UnmarshalFrom(r, c))
		complete = must(t.Add(c))
	}
	in.received, in.tables = true, t.Close()
	s.c.nemesis.crashPoint(s, "received")
	id := proto.RangeID(in.message.RangeId)
	s.withCore(id, func(c *replica.Core) { c.SnapshotReceived(snapshot, in.message) })
	return true
}
