package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/support"
)

// world is a few stores, each with two cores and an in-memory engine, and the messages between them. Nothing happens
// until a story asks for it.
type world struct {
	cfg    Config
	stores map[proto.StoreID]*testStore
	cut    map[[2]proto.StoreID]bool
	muted  map[[2]proto.StoreID]bool                      // links that carry only the heartbeats between stores
	caught map[[2]proto.StoreID][]*internalpb.RaftMessage // links that hold messages back
	silent proto.RangeID                                  // a range that loses all messages
	wire   []*internalpb.RaftMessage
	out    strings.Builder
	next   uint64
	boots  uint64
	sent   int  // messages between replicas since the last command "traffic"
	busy   bool // a core got new input while effects were carried out

	watched   proto.RangeID             // the range of the last command "messages"
	delivered []*internalpb.RaftMessage // its messages since then

	err       error          // the errors that stores have printed
	onOutcome func(*Outcome) // if not nil, is called for each answer to a proposal
}

type testStore struct {
	w       *world
	id      proto.StoreID
	disk    *engine.MemDisk
	fs      engine.FS
	engine  engine.Engine
	spans   *SpanTable
	cores   []*Core
	up      bool
	tickMs  int64 // the length of this store's ticks
	now     int64 // its clock in nanoseconds, which only its own ticks advance
	support *support.Table
	logs    []Job
	applys  [2][]Job // for each core
	// handoffs are between the cores of the store.
	handoffs []Handoff
	held     map[string]bool // "log", "apply", "handoff", "snapshot", and the results of applierOf
	snaps    []SendSnapshot
	tables   map[uint64][]string
	offers   map[uint64]*offered
	status   map[proto.RangeID]Status
}

type offered struct {
	m    *internalpb.RaftMessage
	rows storage.Batch
	from *testStore
}

func newWorld() *world {
	cfg := DefaultConfig()
	cfg.Logger = quiet{}
	return &world{cfg: cfg, stores: map[proto.StoreID]*testStore{}, cut: map[[2]proto.StoreID]bool{},
		muted:  map[[2]proto.StoreID]bool{},
		caught: map[[2]proto.StoreID][]*internalpb.RaftMessage{}}
}

func (w *world) printf(format string, args ...any) { fmt.Fprintf(&w.out, format+"\n", args...) }

func (w *world) ids() []proto.StoreID { return slices.Sorted(maps.Keys(w.stores)) }

func (w *world) addStore(id proto.StoreID) *testStore {
	s := &testStore{w: w, id: id, tickMs: 100, disk: engine.NewMemDisk(), held: map[string]bool{}}
	w.stores[id] = s
	return s
}

// bootstrap writes a range's first state into the stores of its replicas.
func (w *world) bootstrap(d *internalpb.Descriptor) error {
	for _, p := range d.Replicas {
		s := w.stores[proto.StoreID(p.StoreId)]
		e, err := engine.OpenMem(s.disk, engine.Options{})
		if err != nil {
			return err
		}
		var b storage.Batch
		if err := errors.Join(writeInitial(&b, &internalpb.RangeState{Desc: d, ReplicaId: p.ReplicaId,
			ApplyVersion: ApplyVersion}), e.Commit(&b, true), e.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (s *testStore) boot() error {
	var err error
	s.fs = engine.MemFS()
	if s.engine, err = engine.OpenMem(s.disk, engine.Options{FS: s.fs}); err != nil {
		return err
	}
	s.spans, s.cores = NewSpanTable(), nil
	s.logs, s.applys, s.handoffs, s.snaps = nil, [2][]Job{}, nil, nil
	s.tables, s.offers, s.status = map[uint64][]string{}, map[uint64]*offered{}, map[proto.RangeID]Status{}
	cfg := s.w.cfg
	cfg.Store, cfg.Reader, cfg.Spans = s.id, s.engine, s.spans
	cfg.Appends, cfg.QueueBytes = new(ownCounter), new(ownCounter)
	for range 2 {
		s.cores = append(s.cores, NewCore(cfg))
	}
	s.w.boots++
	s.support = support.New(support.Config{Store: s.id, Boot: s.w.boots << 32,
		Promise: int64(s.w.cfg.ElectionTicks) * s.tickMs * 1e6 * 4 / 5}, s.now)
	if _, err := LoadAll(s.engine, s.core); err != nil {
		return err
	}
	s.up = true
	s.w.collect()
	return nil
}

func (s *testStore) core(id proto.RangeID) *Core { return s.cores[uint64(id)%2] }

// applierOf names the kind of work that consists of the applies of a range's core.
func applierOf(id proto.RangeID) string { return [2]string{"even apply", "odd apply"}[id%2] }

// supportChanged sends the messages of the store's support table, and tells the cores.
func (s *testStore) supportChanged(messages []*internalpb.RaftMessage) {
	s.w.wire = append(s.w.wire, messages...)
	for _, c := range s.cores {
		c.SetSupport(s.support.View())
	}
}

// advance moves the store's clock on by one tick.
func (s *testStore) advance() {
	s.now += s.tickMs * 1e6
	s.supportChanged(s.support.Advance(s.now))
}

func (s *testStore) crash(keep int) {
	s.disk.Crash(keep)
	s.up = false
}

// collect takes the effects of all cores and reports answers.
func (w *world) collect() {
	for _, id := range w.ids() {
		s := w.stores[id]
		for _, c := range s.cores {
			if s.up {
				s.take(c, c.Ready())
			}
		}
	}
}

func (s *testStore) take(c *Core, e *Effects) {
	w := s.w
	if e.Fatal != nil {
		// The protobuf library picks the kind of its spaces anew for each binary.
		w.printf("store %d stops: %s", s.id, strings.ReplaceAll(e.Fatal.Error(), "\u00a0", " "))
		w.err = errors.Join(w.err, e.Fatal)
		s.up = false
		return
	}
	w.wire = append(w.wire, e.Messages...)
	for _, store := range e.Supporters {
		s.supportChanged(s.support.Request(s.now, store))
	}
	post := func(event func(*Core)) { event(c) }
	for i := range e.Log {
		s.logs = append(s.logs, Job{e.Log[i], post})
	}
	if e.Apply.Token != 0 {
		i := slices.Index(s.cores, c)
		s.applys[i] = append(s.applys[i], Job{LogStep{Token: e.Apply.Token, Batch: e.Apply.Batch}, post})
	}
	s.handoffs = append(s.handoffs, e.Handoffs...)
	s.snaps = append(s.snaps, e.Snapshots...)
	for i := range e.Statuses {
		st := &e.Statuses[i]
		if st.Removed {
			w.printf("store %d: range %d is removed", s.id, st.Range)
			delete(s.status, st.Range)
			continue
		}
		s.status[st.Range] = *st
	}
	s.checkSafePoints(&e.Apply.Batch)
	if e.SlowDisk {
		w.printf("store %d: the disk is slow", s.id)
	}
	for i := range e.Outcomes {
		s.report(&e.Outcomes[i])
	}
	for _, r := range e.Reads {
		w.printf("store %d: range %d read %d: ok=%v term=%d", s.id, r.Range, r.Read, r.OK, r.Term)
	}
	for _, r := range e.Reservations {
		s.reserved(r)
	}
	for _, id := range e.Dropped {
		w.printf("store %d: snapshot %d is dropped", s.id, id)
	}
}

// checkSafePoints checks that the safe points in a batch are published before the batch is written (I14).
func (s *testStore) checkSafePoints(b *storage.Batch) {
	for op := range b.Ops {
		for id, st := range s.status {
			if !st.Leads || keys.Compare(op.Key, keys.Local(id, keys.KindApplied)) != 0 {
				continue
			}
			state := &internalpb.RangeState{}
			s.must(gproto.Unmarshal(op.Value, state))
			if safe := state.Past.GetSafePoint(); safepoint.Recedes(state.Past, st.Past, st.Descriptor) {
				s.w.printf("store %d: range %d: safe point %d is not published", s.id, id, safe)
			}
		}
	}
}

func (s *testStore) report(o *Outcome) {
	names := map[Verdict]string{Applied: "applied", NotLeader: "not leader", StaleEpoch: "stale epoch",
		QueueFull: "queue full", Refused: "refused", Unknown: "unknown"}
	text := fmt.Sprintf("store %d: range %d proposal %d: %s", s.id, o.Range, o.Proposal, names[o.Verdict])
	if o.Reason != "" {
		text += " (" + o.Reason + ")"
	}
	for _, d := range o.Descriptors {
		text += "; " + describe(d)
	}
	s.w.printf("%s", text)
	if s.w.onOutcome != nil {
		s.w.onOutcome(o)
	}
}

func describe(d *internalpb.Descriptor) string {
	end := string(d.End)
	if len(end) >= 4 {
		end = end[4:]
	}
	var start string
	if len(d.Start) >= 4 {
		start = string(d.Start[4:])
	}
	text := fmt.Sprintf("%d [%s,%s) v%d.c%d", d.RangeId, start, end, d.Epoch.Version, d.Epoch.Conf)
	for _, p := range d.Replicas {
		text += fmt.Sprintf(" %d@%d", p.ReplicaId, p.StoreId)
		if p.Role != internalpb.ReplicaRole_VOTER {
			text += strings.ToLower(":" + strings.TrimPrefix(p.Role.String(), "VOTER_"))
		}
	}
	return text
}

// stabilize does all work that is not held, until none is left.
func (w *world) stabilize() {
	for range 10_000 {
		w.busy = false
		w.collect()
		progress := w.deliver() || w.busy
		for _, id := range w.ids() {
			if s := w.stores[id]; s.up {
				progress = s.work() || progress
			}
		}
		if !progress {
			return
		}
	}
	w.printf("it does not come to rest")
}

func (w *world) deliver() bool {
	wire := w.wire
	w.wire = nil
	for _, m := range wire {
		link := [2]proto.StoreID{proto.StoreID(m.FromStore), proto.StoreID(m.ToStore)}
		to := w.stores[link[1]]
		if held, ok := w.caught[link]; ok && m.Support == nil {
			w.caught[link] = append(held, m)
			continue
		}
		switch {
		case !to.up || w.cut[link]:
		case m.Support != nil:
			to.supportChanged(to.support.Receive(to.now, m))
		case !w.muted[link] && proto.RangeID(m.RangeId) != w.silent:
			w.sent++
			if proto.RangeID(m.RangeId) == w.watched {
				w.delivered = append(w.delivered, m)
			}
			to.core(proto.RangeID(m.RangeId)).Message(gproto.Clone(m).(*internalpb.RaftMessage))
		}
	}
	return len(wire) > 0
}

// work does one pending piece of work of each kind that is not held.
func (s *testStore) work() (did bool) {
	if len(s.handoffs) > 0 && !s.held["handoff"] {
		h := s.handoffs[0]
		s.handoffs = s.handoffs[1:]
		s.core(h.To).Handoff(h)
		did = true
	}
	if len(s.logs) > 0 && !s.held["log"] {
		s.write(&s.logs)
		did = true
	}
	for i := range s.applys {
		if len(s.applys[i]) > 0 && !s.held["apply"] && !s.held[applierOf(proto.RangeID(i))] {
			s.write(&s.applys[i])
			did = true
		}
	}
	if len(s.snaps) > 0 && !s.held["snapshot"] {
		snap := s.snaps[0]
		s.snaps = s.snaps[1:]
		s.offer(snap)
		did = true
	}
	return did
}

func (s *testStore) must(err error) {
	if err != nil {
		s.w.printf("store %d: %v", s.id, err)
		s.w.err = errors.Join(s.w.err, err)
	}
}

// write carries out the first job of a queue.
func (s *testStore) write(queue *[]Job) {
	w := Gather((*queue)[:1], nil)
	*queue = (*queue)[1:]
	s.must(w.Run(&Disk{
		Commit: s.engine.Commit,
		Install: func(in *Install) error {
			s.w.printf("store %d: range %d installs snapshot %d", s.id, in.Range, in.Snapshot)
			return s.engine.IngestAndExcise(context.Background(), engine.Ingest{Tables: s.tables[in.Snapshot],
				Second: engine.Span{Start: in.JournalStart, End: in.JournalEnd},
				Excise: engine.Span{Start: in.ExciseStart, End: in.ExciseEnd}, Local: &in.Local})
		},
		Send: func(m *internalpb.RaftMessage) { s.w.wire = append(s.w.wire, m) },
	}))
}

// offer makes a range snapshot from a view and offers it to the receiver.
func (s *testStore) offer(snap SendSnapshot) {
	view := s.engine.NewView()
	defer view.Close()
	state, err := ReadState(view, snap.Range)
	if err != nil {
		s.core(snap.Range).SnapshotSent(snap.Range, snap.ToReplica, false)
		return
	}
	h, err := SnapshotHeader(snap.Template, state)
	s.must(err)
	o := &offered{m: h.Message, from: s}
	lower, upper := keys.DataSpan(HeldSpan(h.State))
	it, err := view.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	s.must(err)
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		o.rows.Set(it.Item())
	}
	s.must(it.Close())
	to := s.w.stores[snap.ToStore]
	if !to.up || s.w.cut[[2]proto.StoreID{s.id, to.id}] {
		s.core(snap.Range).SnapshotSent(snap.Range, snap.ToReplica, false)
		return
	}
	s.w.next++
	to.offers[s.w.next] = o
	to.core(snap.Range).ReserveSnapshot(s.w.next, h, true)
}

func (s *testStore) reserved(r Reservation) {
	s.w.busy = true
	o := s.offers[r.Snapshot]
	delete(s.offers, r.Snapshot)
	id, to := proto.RangeID(o.m.RangeId), proto.ReplicaID(o.m.ToReplica)
	if r.Accepted {
		s.w.printf("store %d: range %d accepts snapshot %d", s.id, id, r.Snapshot)
		s.tables[r.Snapshot] = s.writeTable(r.Snapshot, &o.rows)
		s.core(id).SnapshotReceived(r.Snapshot, o.m)
	} else {
		s.w.printf("store %d: range %d refuses snapshot %d: %s", s.id, id, r.Snapshot, r.Reason)
	}
	if o.from.up {
		o.from.core(id).SnapshotSent(id, to, r.Accepted)
	}
}

func (s *testStore) writeTable(id uint64, rows *storage.Batch) []string {
	path := fmt.Sprintf("snapshot-%d", id)
	f, err := engine.CreateFile(s.fs, path)
	s.must(err)
	t := engine.NewTableWriter(f)
	for op := range rows.Ops {
		s.must(t.Set(op.Key, op.Value))
	}
	_, err = t.Finish()
	s.must(errors.Join(err, f.Close()))
	return []string{path}
}

// testTenant owns all keys.
const testTenant = 7

func testKey(k string) []byte { return append([]byte{0, 0, 0, testTenant}, k...) }

// data lists the keys and values in the store's engine.
func (s *testStore) data() string {
	lower, upper := keys.DataSpan(nil, nil)
	it, err := s.engine.NewIter(storage.IterOptions{Lower: lower, Upper: upper})
	s.must(err)
	var out []string
	for ok := it.SeekGE(lower); ok; ok = it.Next() {
		k, v := it.Item()
		key, _, err := keys.ParseData(k)
		s.must(err)
		out = append(out, fmt.Sprintf("%s=%s", bytes.TrimPrefix(key, testKey("")), v))
	}
	s.must(it.Close())
	return strings.Join(out, " ")
}

// quiet keeps raft's log out of the stories.
type quiet struct{}

var _ raft.Logger = quiet{}

func (quiet) Debug(...any)              {}
func (quiet) Debugf(string, ...any)     {}
func (quiet) Info(...any)               {}
func (quiet) Infof(string, ...any)      {}
func (quiet) Warning(...any)            {}
func (quiet) Warningf(string, ...any)   {}
func (quiet) Error(...any)              {}
func (quiet) Errorf(string, ...any)     {}
func (quiet) Fatal(v ...any)            { panic(fmt.Sprint(v...)) }
func (quiet) Fatalf(f string, v ...any) { panic(fmt.Sprintf(f, v...)) }
func (quiet) Panic(v ...any)            { panic(fmt.Sprint(v...)) }
func (quiet) Panicf(f string, v ...any) { panic(fmt.Sprintf(f, v...)) }
