// Package recovery makes a new cluster from the nodes that are left when a majority is lost for good.
//
// It works on stopped nodes, and never writes to their directories. Examine says what may be lost, and Apply builds the
// new cluster from copies.
//
//  1. replayAll applies each range's whole log on the survivor with the longest one, as a new leader would. A write is
//     acknowledged before followers learn that it is committed, so the end of a log may hold acknowledged writes.
//     Examine does this in memory, with only the system range's data.
//  2. choose gives each key to the newest replica that holds it. Keys that nobody holds get an empty range.
//  3. An inspection of all rows finds what is wrong between ranges: streams that lack records or their head, and values
//     whose data key the system range does not have. mendStreams makes these streams valid, and mendIndex
//     rebuilds the index of conversations from them.
//  4. rebuild makes each chosen replica the only voter of a range with an empty log, and deletes all others. It rewrites
//     the driver's records. If the system range may have lost writes, it suspends the tenants (tenant.Hold).
//  5. node.Supersede gives the stores a new cluster id and records the old one, so that lost nodes stop when they return.
//
// Invariants:
//
//	I1. The survivors' files are only read.
//	I2. The result appears by one rename. So an interruption leaves nothing that a repetition relies on.
//	I3. A span is called Whole only if the survivors are a quorum of each membership that its log leads to.
//	I4. Each stream of the result is valid (mvcc I4 and I5), so it can be read, appended to, backed up and restored.
//	I5. Each member of a stream has it in the inbox, and an erasure finds each stream that has rows of the user.
//
// Only the intents in the index need treatment. A transaction's primary key decides its outcome, and a primary key that has neither an
// intent nor a mark aborts the transaction when a command meets one of its other intents.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/vipkv/vipkv/encryption"
	"github.com/vipkv/vipkv/kv/node"
	"github.com/vipkv/vipkv/kv/tenant"
	"github.com/vipkv/vipkv/placement"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/storage"
	"github.com/vipkv/vipkv/raftstore/engine"
	"github.com/vipkv/vipkv/raftstore/replica"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Fate says what is left of a span.
type Fate string

// The fates.
const (
	Whole       Fate = "whole"       // it has all acknowledged writes
	Behind      Fate = "behind"      // it may lack writes after Span.NewestMs
	Quarantined Fate = "quarantined" // as Behind, and its only replica was found to differ from the others
	Gone        Fate = "gone"        // no survivor has its data
)

// Span is a range of the new cluster.
type Span struct {
	Range      proto.RangeID
	Start, End []byte       // replicated keys; an empty End is the end of all data
	Node       proto.NodeID // whose copy is kept
	Fate       Fate
	Bytes      int64
	NewestMs   int64 // the time of its newest write, in milliseconds since 1970; 0: it has none
}

// Plan says what a recovery keeps, and what may be lost.
type Plan struct {
	Cluster   [16]byte // the old cluster's id
	Survivors []proto.NodeID
	Lost      []proto.NodeID // the other members, as far as the survivors know them
	Spans     []Span         // in key order; the first is the system range
	Tenants   map[proto.TenantID]string
	// Stale is not empty if a directory is an old copy, and says why. No span is then Whole.
	Stale string
	// Streams are those that lack records or their head, in key order. Apply makes them valid.
	Streams []*mvcc.BrokenStream
	// Unreadable lists the tenants that have values whose data keys are lost.
	Unreadable []Unreadable
}

// Needed reports whether any range lacks a quorum among the survivors.
func (p *Plan) Needed() bool {
	return slices.ContainsFunc(p.Spans, func(s Span) bool { return s.Fate != Whole })
}

// HoldsTenants reports whether changes of tenants and credentials may be lost, so that the tenants get suspended.
func (p *Plan) HoldsTenants() bool { return p.Spans[0].Fate != Whole }

// ErrNoSystemRange means that the keys to the survivors' data are lost.
var ErrNoSystemRange = errors.New("none of these directories has a replica of the system range, which holds the " +
	"tenants' encryption keys: add the directory of a node that has one, even an old copy")

// Config says what to recover.
type Config struct {
	Keyfile string
	// Survivors are the data directories of all nodes that are left. Only Apply needs their addresses.
	Survivors []node.Copy
	// Rehearsal makes the new cluster a copy, which never stops the nodes of the old one.
	Rehearsal bool
	// Progress, if set, is told about the work: done of total units of a step.
	Progress func(step string, done, total int64)
}

func (c *Config) report(step string, done, total int64) {
	if c.Progress != nil {
		c.Progress(step, done, total)
	}
}

// store is a survivor's store.
type store struct {
	id engine.Identity
	// dir is the survivor's own data directory. A copy lacks its staged tables.
	dir string
	// e is a copy of the store. In Examine it is in memory, and has only the system range's data and what the
	// replay writes.
	e engine.Engine
	// original has the rest of the data in Examine. It is nil in Apply.
	original storage.Reader
}

// site holds the survivors' locked directories, and all else that must be closed.
type site struct {
	cfg     Config
	system  *encryption.Domain
	stores  []*store // in memory, in the order of Config.Survivors
	stale   error    // see node.CheckSurvivors
	closers []func() error

	inspected *inspection // of the most recent survey
}

func (s *site) close() (err error) {
	for _, f := range slices.Backward(s.closers) {
		err = errors.Join(err, f())
	}
	return err
}

// open locks and checks the survivors' directories. The caller closes s, also after an error.
func (s *site) open() error {
	k, err := encryption.LoadKeyfile(s.cfg.Keyfile)
	if err != nil {
		return err
	}
	if s.system, err = encryption.SystemDomain(k, encryption.Options{}); err != nil {
		return err
	}
	s.closers = append(s.closers, func() error { s.system.Close(); return nil })
	var engines []engine.Engine
	for _, c := range s.cfg.Survivors {
		original, err := engine.OpenReadOnly(engine.DefaultFS(), c.DataDir)
		if err != nil {
			return err
		}
		s.closers = append(s.closers, original.Close)
		e, err := engine.OpenMem(engine.NewMemDisk(), engine.Options{})
		if err != nil {
			return err
		}
		s.closers = append(s.closers, e.Close)
		st := &store{dir: c.DataDir, e: e, original: original}
		if err = copyWithoutData(e, original); err == nil {
			st.id, err = engine.ReadIdentity(original)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", c.DataDir, err)
		}
		s.stores, engines = append(s.stores, st), append(engines, e)
	}
	s.stale, err = node.CheckSurvivors(k, s.cfg.Survivors, engines)
	return err
}

// copyWithoutData copies a store's own records, its tombstones, what the replay of its replicas needs, and the system
// range. It leaves out the tenants' data.
func copyWithoutData(to engine.Engine, from storage.Reader) error {
	var b storage.Batch
	firstLocal, _ := keys.AllLocal()
	systemStart, systemEnd := keys.DataSpan(keys.TenantSpan(proto.SystemTenant))
	for _, span := range []storage.IterOptions{{Lower: keys.Store(""), Upper: firstLocal}, {Lower: systemStart, Upper: systemEnd}} {
		it, err := from.NewIter(span)
		if err != nil {
			return err
		}
		for ok := it.SeekGE(span.Lower); ok; ok = it.Next() {
			b.Set(it.Item())
		}
		if err := it.Close(); err != nil {
			return err
		}
	}
	ids, err := replica.Ranges(from)
	removed, removedErr := replica.Tombstones(from)
	err = errors.Join(err, removedErr)
	for _, id := range ids {
		err = errors.Join(err, replica.CopyWithoutData(&b, from, id))
	}
	for id := range removed {
		value, getErr := from.Get(keys.Local(id, keys.KindTombstone))
		b.Set(keys.Local(id, keys.KindTombstone), value)
		err = errors.Join(err, getErr)
	}
	if err != nil {
		return err
	}
	return to.Commit(&b, false)
}

// Examine reads the survivors, and returns what Apply would keep. It changes nothing.
func Examine(ctx context.Context, cfg Config) (_ *Plan, err error) {
	s := &site{cfg: cfg}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.open(); err != nil {
		return nil, err
	}
	return s.examine(ctx)
}

func (s *site) examine(ctx context.Context) (*Plan, error) {
	pieces, err := s.survey(ctx, s.stores)
	if err != nil {
		return nil, err
	}
	plan := &Plan{Cluster: s.stores[0].id.ClusterID, Tenants: map[proto.TenantID]string{}}
	if s.stale != nil {
		plan.Stale = s.stale.Error()
	}
	for _, st := range s.stores {
		plan.Survivors = append(plan.Survivors, st.id.NodeID)
	}
	for _, p := range pieces {
		plan.Spans = append(plan.Spans, p.Span)
	}
	records := &systemRange{reader: pieces[0].store.e, domain: s.system, now: newest(pieces) + 1}
	all, err := tenant.AllRecords(ctx, records)
	if err != nil {
		return nil, err
	}
	for id, record := range all {
		if id != keys.InternalTenant {
			plan.Tenants[id] = record.Name
		}
	}
	plan.Streams, plan.Unreadable = s.inspected.brokenStreams(all), s.inspected.unreadable(all)
	nodes, err := placement.NodeRecords(ctx, records)
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !nodes[id].Removed && !slices.Contains(plan.Survivors, id) {
			plan.Lost = append(plan.Lost, id)
		}
	}
	return plan, err
}
