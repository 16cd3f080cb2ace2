package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/raftstore/staged"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file loads rows past the log (ADR 0099). It replaces the goroutines of raftstore that stage, ingest and remove tables.
// Unlike those, it also stages tables for a range with other tenants, because that is where the nemesis splits and moves.

const (
	loadedTenant = simTenant + 50
	stageTimeout = time.Second
)

// stagedTable is a file that survives a crash.
type stagedTable struct {
	name *internalpb.StagedTable
	rows []storage.Op // sorted
}

// load writes a few rows at a time through the node's router, and notes those that were acknowledged.
func (f *front) load() {
	s, c := f.s, f.s.c
	for n := 0; f.proc.Sleep(context.Background(), time.Duration(between(s.r, 20*ms, 600*ms))) == nil && !c.stopped; n++ {
		req, prefix := &vipkvpb.LoadRequest{AsTable: true}, s.r.IntN(100)
		for i := range 1 + s.r.IntN(3) {
			req.Items = append(req.Items, &vipkvpb.Item{Key: fmt.Appendf(nil, "%02d/%d/%d/%d/%d", prefix, s.id, s.boots, n, i)})
		}
		ctx, cancel := f.proc.WithTimeout(context.Background(), 3*stageTimeout)
		cmd := must(mvcc.Parse(mvcc.Request{Tenant: loadedTenant, Message: req}))
		if _, err := f.member.Router().Send(ctx, cmd); err == nil {
			c.loaded = append(c.loaded, req.Items...)
		}
		cancel()
	}
}

// proposeTable implements raftstore.CallsConfig.ProposeTable. It lets tables of one range overlap, so that apply must reject some.
func (f *front) proposeTable(ctx context.Context, id proto.RangeID, cmd *internalpb.Command) error {
	led, err := f.calls.Begin(id)
	if err != nil {
		return err
	}
	w, d := cmd.GetWrite(), led.Descriptor
	batch := must(storage.Decode(w.Batch))
	t := stagedTable{&internalpb.StagedTable{RangeId: d.RangeId, Term: led.Term, EpochVersion: d.Epoch.Version, EpochConf: d.Epoch.Conf,
		AppliedIndex: led.Applied, Id: f.s.r.Uint64()}, slices.Collect(batch.Ops)}
	slices.SortFunc(t.rows, func(a, b storage.Op) int { return keys.Compare(a.Key, b.Key) })
	if len(t.rows) == 0 || !f.stageEverywhere(ctx, d, t) {
		f.s.c.count("tables logged")
		w.AsTable = false
		return f.calls.Propose(ctx, id, cmd)
	}
	return f.calls.Propose(ctx, id, &internalpb.Command{EpochVersion: cmd.EpochVersion, EvalTerm: cmd.EvalTerm,
		Kind: &internalpb.Command_Table{Table: &internalpb.TableCommand{Table: t.name, FirstKey: t.rows[0].Key, LastKey: t.rows[len(t.rows)-1].Key,
			Write: &internalpb.WriteCommand{Tenant: w.Tenant, DeltaBytes: w.DeltaBytes, Retains: w.Retains}}}})
}

// stageEverywhere reports whether the stores of all replicas have made a table durable in time.
func (f *front) stageEverywhere(ctx context.Context, d *internalpb.Descriptor, t stagedTable) bool {
	s, boot, done, missing := f.s, f.s.boots, make(chan struct{}), map[uint64]bool{}
	for _, p := range d.Replicas {
		missing[p.ReplicaId] = true
		to := s.c.store(proto.StoreID(p.StoreId))
		confirm := func() {
			if !missing[p.ReplicaId] { // the network may repeat a message
				return
			}
			if delete(missing, p.ReplicaId); len(missing) == 0 {
				close(done)
				f.proc.poll()
			}
		}
		reply := func() {
			s.c.net.send(int(to.id), int(s.id), "staged", nil, func([]byte) { s.runIfAlive(boot, confirm) })
		}
		s.c.net.send(int(s.id), int(to.id), "stage", nil, func([]byte) {
			to.after(to.latency(true, to.logStallEnd), "stage", func() { to.stage(proto.ReplicaID(p.ReplicaId), t, reply) })
		})
	}
	ctx, cancel := f.proc.WithTimeout(ctx, stageTimeout)
	defer cancel()
	return f.proc.Await(ctx, done) == nil
}

// stage keeps a table and calls reply, if the store durably has the replica.
func (s *store) stage(want proto.ReplicaID, t stagedTable, reply func()) {
	st := s.status[proto.RangeID(t.name.RangeId)]
	if st == nil || st.Replica != want || st.Descriptor == nil || s.engine.Commit(&storage.Batch{}, true) != nil {
		return
	}
	s.staged[staged.Name(t.name)] = t
	s.c.nemesis.crashPoint(s, "staged")
	reply()
}

// ingest carries out an element of replica.Effects.Ingests.
func (s *store) ingest(c *core, in replica.Ingest) {
	name := staged.Name(in.Table)
	t, found := s.staged[name]
	if !found {
		s.c.k.failCheck(Tables, "store %d lacks the table %s of a committed entry", s.id, name)
		return
	}
	var rows storage.Batch
	var file bytes.Buffer
	w := engine.NewTableWriter(&file)
	for _, row := range t.rows {
		rows.Set(row.Key, row.Value)
		mustSucceed(w.Set(row.Key, row.Value))
	}
	must(w.Finish())
	mustSucceed(engine.WriteFile(s.fs, name, file.Bytes()))
	var err error
	if len(in.HeldEnd) > 0 {
		err = s.engine.Commit(in.Held(&rows), false)
	} else {
		err = s.engine.AddTable(context.Background(), name)
	}
	if err != nil {
		s.writeFailed("ingest", err)
		return
	}
	s.c.count("tables ingested")
	s.c.nemesis.crashPoint(s, "ingested")
	s.after(s.latency(true, 0), "ingested", func() { c.post(func(c *replica.Core) { c.Ingested(in) }) })
}

// sweep removes the tables that no entry can need any more, now and once a second.
func (s *store) sweep() {
	s.after(sec, "sweep", s.sweep)
	for _, name := range slices.Sorted(maps.Keys(s.staged)) {
		t := s.staged[name].name
		state, err := replica.ReadState(s.engine, proto.RangeID(t.RangeId))
		obsolete := errors.Is(err, storage.ErrNotFound) || err == nil && replica.TableIsObsolete(t, state)
		if obsolete && s.engine.Commit(&storage.Batch{}, true) == nil {
			delete(s.staged, name)
		}
	}
}

// checkLoaded fails the run unless the leaders have each row whose load was acknowledged.
func (c *cluster) checkLoaded() {
	found := map[string]bool{}
	for _, l := range c.leaders() {
		for row := range l.store.rows(keys.DataSpan(l.Descriptor.Start, l.Descriptor.End)) {
			key, _ := parseData(row)
			found[string(key)] = true
		}
	}
	for _, item := range c.loaded {
		if !found[string(keys.Plain(loadedTenant, item.Key))] {
			c.k.failCheck(Tables, "the loaded key %q is lost", item.Key)
		}
	}
}
