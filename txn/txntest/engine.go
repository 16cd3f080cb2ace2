package txntest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	ids "github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Fault is an outcome that an Engine simulates for a proposal.
type Fault int

// The faults.
const (
	None         Fault = iota
	Lost               // not applied; the proposer gets an AmbiguousError
	ResponseLost       // applied; the proposer gets an AmbiguousError
	Refused            // not applied; the proposer gets a NotLeaderError
)

// Engine is an in-memory txn.Engine without replicas: one store that leads all ranges. Each Fault other than None also
// increments the range's term, as if this store had won a new election.
type Engine struct {
	store *Store
	fault func(id ids.RangeID, cmd *internalpb.Command) Fault

	mu struct {
		sync.Mutex
		ranges map[ids.RangeID]*ledRange
		next   ids.RangeID // id of the range that the next Split creates
	}
}

// ledRange is the state of one range of an Engine.
type ledRange struct {
	openedAt uint64

	desc  *internalpb.Descriptor // replaced, never changed
	term  uint64
	index uint64 // counts the applied commands
	bytes int64
	past  *internalpb.Past // safe point and garbage collection progress; replaced, never changed in place
	away  bool             // the store does not lead the range; see SetLeads
}

// save adds the range's state to a batch.
func (r *ledRange) save(b *storage.Batch) error {
	state, err := proto.Marshal(&internalpb.RangeState{
		Desc: r.desc, Bytes: r.bytes, Past: r.past, AppliedIndex: r.index, OpenedAt: r.openedAt})
	b.Set(keys.Local(ids.RangeID(r.desc.RangeId), keys.KindApplied), state)
	return err
}

// mustSave writes the states of ranges.
func (e *Engine) mustSave(ranges ...*ledRange) {
	b := &storage.Batch{}
	for _, r := range ranges {
		if err := r.save(b); err != nil {
			panic(err)
		}
	}
	if err := e.store.Apply(b); err != nil {
		panic(err)
	}
}

var _ txn.Engine = (*Engine)(nil)

// NewEngine returns an engine with one range, ids.FirstUserRange, over all keys. If fault is not nil, the engine calls
// it before applying each proposal, and simulates the Fault that it returns. fault may block, and must be safe for
// concurrent use.
func NewEngine(fault func(ids.RangeID, *internalpb.Command) Fault) *Engine {
	e := &Engine{store: NewStore(), fault: fault}
	e.mu.ranges = map[ids.RangeID]*ledRange{ids.FirstUserRange: {
		desc: &internalpb.Descriptor{RangeId: uint64(ids.FirstUserRange), Epoch: &internalpb.Epoch{Version: 1, Conf: 1}},
		term: 5, // arbitrary, but leaves room for older terms
	}}
	e.mu.next = ids.FirstUserRange + 1
	e.mustSave(e.mu.ranges[ids.FirstUserRange])
	return e
}

// Store returns the store with the applied writes.
func (e *Engine) Store() *Store { return e.store }

// Bytes returns the range's size, computed from the DeltaBytes of the applied commands.
func (e *Engine) Bytes(id ids.RangeID) int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.ranges[id].bytes
}

// SetLeads sets whether the store leads a range. Either way, a new term begins.
func (e *Engine) SetLeads(id ids.RangeID, leads bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.mu.ranges[id]
	r.away = !leads
	r.term++
}

// Split splits a range at a replicated key and returns the id of the right-hand range.
func (e *Engine) Split(id ids.RangeID, key []byte) ids.RangeID {
	e.mu.Lock()
	defer e.mu.Unlock()
	left := e.mu.ranges[id]
	right := &ledRange{term: left.term + 1, desc: proto.CloneOf(left.desc), past: left.past}
	left.desc = proto.CloneOf(left.desc)
	right.desc.RangeId = uint64(e.mu.next)
	e.mu.next++
	left.desc.Epoch.Version++
	right.desc.Epoch.Version++
	left.desc.End, right.desc.Start = bytes.Clone(key), bytes.Clone(key)
	right.bytes = e.store.Bytes(right.desc.Start, right.desc.End)
	left.bytes -= right.bytes
	e.mu.ranges[ids.RangeID(right.desc.RangeId)] = right
	e.mustSave(left, right)
	return ids.RangeID(right.desc.RangeId)
}

// RangeOf returns the range that holds a replicated key.
func (e *Engine) RangeOf(key []byte) *internalpb.Descriptor {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range e.mu.ranges {
		if keys.Within(key, r.desc.Start, r.desc.End) {
			return r.desc
		}
	}
	panic("the ranges have a gap")
}

// ledLocked returns the range if the store leads it, and a NotLeaderError otherwise.
func (e *Engine) ledLocked(id ids.RangeID) (*ledRange, error) {
	r := e.mu.ranges[id]
	if r == nil || r.away {
		return nil, notLeader(id)
	}
	return r, nil
}

func notLeader(id ids.RangeID) error {
	return &rpcerr.NotLeaderError{NotLeader: &vipkvpb.NotLeader{RangeId: uint64(id)}}
}

// Begin implements txn.Engine.
func (e *Engine) Begin(ctx context.Context, id ids.RangeID) (txn.LeaderState, error) {
	if err := ctx.Err(); err != nil {
		return txn.LeaderState{}, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	r, err := e.ledLocked(id)
	if err != nil {
		return txn.LeaderState{}, err
	}
	return txn.LeaderState{Descriptor: r.desc, Term: r.term, Applied: r.index, Past: r.past}, nil
}

// NewView implements txn.Engine.
func (e *Engine) NewView() storage.View { return e.store.NewView() }

// StateIn implements txn.Engine.
func (e *Engine) StateIn(view storage.Reader, id ids.RangeID) (*internalpb.RangeState, error) {
	b, err := view.Get(keys.Local(id, keys.KindApplied))
	if errors.Is(err, storage.ErrNotFound) {
		return nil, notLeader(id)
	}
	if err != nil {
		return nil, err
	}
	state := &internalpb.RangeState{}
	return state, proto.Unmarshal(b, state)
}

// Confirm implements txn.Engine.
func (e *Engine) Confirm(ctx context.Context, id ids.RangeID, term uint64) error {
	state, err := e.Begin(ctx, id)
	if err == nil && state.Term != term {
		err = notLeader(id)
	}
	return err
}

// Propose implements txn.Engine.
func (e *Engine) Propose(_ context.Context, id ids.RangeID, cmd *internalpb.Command) error {
	fault := None
	if e.fault != nil {
		fault = e.fault(id, cmd)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	r, err := e.ledLocked(id)
	if err != nil {
		return err
	}
	if fault == Lost || fault == Refused {
		r.term++
	}
	switch fault {
	case Lost:
		return rpcerr.Ambiguous("the leader changed")
	case Refused:
		return notLeader(id)
	}
	if err := e.applyLocked(r, cmd); err != nil {
		return err
	}
	if fault == ResponseLost {
		r.term++
		return rpcerr.Ambiguous("the leader changed")
	}
	return nil
}

// ProposeAll implements txn.Engine.
func (e *Engine) ProposeAll(ctx context.Context, ranges []ids.RangeID, cmds []*internalpb.Command, ended func(int, error)) {
	ProposeEach(ctx, e, ranges, cmds, ended)
}

// ProposeEach implements txn.Engine.ProposeAll with concurrent calls of Propose.
func ProposeEach(ctx context.Context, e txn.Engine, ranges []ids.RangeID, cmds []*internalpb.Command, ended func(int, error)) {
	errs, done := make([]error, len(cmds)), make(chan int, len(cmds))
	for i := range cmds {
		go func() { // ProposeEach waits for it
			errs[i] = e.Propose(ctx, ranges[i], cmds[i])
			done <- i
		}()
	}
	for range cmds {
		i := <-done
		ended(i, errs[i])
	}
}

// applyLocked applies a write or a garbage collection command, after the checks that a real replica makes.
func (e *Engine) applyLocked(r *ledRange, cmd *internalpb.Command) error {
	if cmd.EpochVersion != r.desc.Epoch.Version {
		return &rpcerr.StaleEpochError{StaleEpoch: &vipkvpb.StaleEpoch{}}
	}
	if cmd.EvalTerm != r.term {
		return notLeader(ids.RangeID(r.desc.RangeId))
	}
	if shared := cmd.GetWrites(); shared != nil {
		return e.applySharedLocked(r, shared.Writes)
	}
	var data, prefix []byte
	var delta int64
	past := r.past
	if g := cmd.GetCollect(); g != nil {
		data, delta, past = g.Batch, g.DeltaBytes, g.Past
	} else {
		w := cmd.GetWrite()
		data, delta = w.GetBatch(), w.GetDeltaBytes()
		prefix = keys.TenantPrefix(ids.TenantID(w.GetTenant()))
		if w.GetRemoval() != 0 {
			past = proto.CloneOf(cmp.Or(past, &internalpb.Past{}))
			past.Removals = w.Removal
		}
	}
	batch, err := storage.Decode(bytes.Clone(data))
	if err != nil {
		return err
	}
	if err := checkBounds(r.desc, prefix, &batch); err != nil {
		return err
	}
	removesVersions := past != r.past // past was replaced above only if the command removes versions
	if removesVersions && past.GetRemovals() != r.past.GetRemovals()+1 {
		return rpcerr.Throttled("another command removed versions since the evaluation", 0)
	}
	journal, err := storage.Decode(slices.Concat(cmd.GetJournal(), cmd.GetCollect().GetJournal()))
	if err != nil {
		return err
	}
	batch.Append(&journal)
	r.journal(&batch, cmd.GetWrite())
	r.openedAt = cmp.Or(cmd.GetCollect().GetOpenedAt(), r.openedAt)
	r.bytes, r.past, r.index = r.bytes+delta, past, r.index+1
	if err := r.save(&batch); err != nil {
		return err
	}
	return e.store.Apply(&batch)
}

// journal adds a write's entry of the journal, if it has one, to b.
func (r *ledRange) journal(b *storage.Batch, w *internalpb.WriteCommand) {
	if w.GetJournalAt() != 0 {
		b.Set(keys.Journal(keys.Anchor(ids.TenantID(w.Tenant), r.desc.Start), ids.Timestamp(w.JournalAt)), w.Batch)
	}
}

// applySharedLocked applies the writes of a shared entry, all or none.
func (e *Engine) applySharedLocked(r *ledRange, writes []*internalpb.WriteCommand) error {
	var all storage.Batch
	var delta int64
	for _, w := range writes {
		batch, err := storage.Decode(w.Batch)
		if err != nil {
			return err
		}
		if err := checkBounds(r.desc, keys.TenantPrefix(ids.TenantID(w.Tenant)), &batch); err != nil {
			return err
		}
		all.Append(&batch)
		r.journal(&all, w)
		delta += w.DeltaBytes
	}
	r.bytes, r.index = r.bytes+delta, r.index+1
	if err := r.save(&all); err != nil {
		return err
	}
	return e.store.Apply(&all)
}

// checkBounds checks, as a real replica does, that the batch writes only in the range's span, and only keys with the
// prefix of the command's tenant.
func checkBounds(d *internalpb.Descriptor, prefix []byte, b *storage.Batch) error {
	lower, upper := keys.DataSpan(d.Start, d.End)
	for op := range b.Ops {
		key, _, err := keys.ParseData(op.Key)
		if err != nil {
			return err
		}
		inside := keys.Compare(op.Key, lower) >= 0 && keys.Compare(op.Key, upper) < 0 &&
			bytes.HasPrefix(key, prefix)
		if inside && op.Kind == storage.OpDeleteRange {
			end, _, err := keys.ParseData(op.Value)
			inside = err == nil && keys.Compare(op.Value, upper) <= 0 && bytes.HasPrefix(end, prefix)
		}
		if !inside {
			return rpcerr.Integrity("a batch writes outside of its range or tenant")
		}
	}
	return nil
}

// NoTransactions is a txn.Config.Recover function for tests that run no multi-range transactions. It panics if it is
// called.
func NoTransactions(context.Context, ids.TenantID, *mvcc.LockedError) {
	panic("a command met an intent in a test without transactions")
}

// Oracle is an in-memory txn.Oracle.
type Oracle struct {
	mu struct {
		sync.Mutex
		last ids.Timestamp
	}
}

// NewOracle returns an oracle with timestamps above the given time in milliseconds.
func NewOracle(millis int64) *Oracle {
	o := &Oracle{}
	o.mu.last = ids.MakeTimestamp(millis, 0)
	return o
}

// Timestamps implements txn.Oracle.
func (o *Oracle) Timestamps(_ context.Context, count int) (first ids.Timestamp, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first = o.mu.last + 1
	o.mu.last += ids.Timestamp(count)
	return first, nil
}

// Advance moves the oracle's clock forward.
func (o *Oracle) Advance(millis int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.last = max(o.mu.last, ids.MakeTimestamp(o.mu.last.Physical()+millis, 0))
}
