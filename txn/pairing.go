package txn

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/storage"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file has what the commands of paired tenants do in addition (Config.Pairing, I16). Leaders learn pairings as they
// learn fences, but before every kind of write.

// errPatched stands for the outcome of a patch when the leader's memory is updated. A patch has the net effect of many
// commands, at old timestamps. So caches, lists of recent writes and subscriptions give up what it touches.
var errPatched = errors.New("the rows were patched")

func (e *Executor) pairing(t proto.TenantID) proto.Pairing {
	if e.cfg.Pairing == nil {
		return proto.Pairing{}
	}
	return e.cfg.Pairing(t)
}

// learnIn calls Fences.Learn, unless that was done in a reign of a range already and again is false.
func (e *Executor) learnIn(ctx context.Context, id proto.RangeID, in reign, again bool) error {
	if !again && e.reigns.has(id, in) {
		return nil
	}
	err := e.cfg.Fences.Learn(ctx)
	if err == nil {
		e.reigns.add(id, in)
	}
	return err
}

func (e *Executor) mayBePaired(t proto.TenantID) bool {
	return e.cfg.Pairing != nil && t != proto.SystemTenant && t != keys.InternalTenant
}

// learnPairing is learnFences for the tenant's pairing. Other reads than rounds must work without the system range, so they go
// by what the node knows.
func (c *command) learnPairing(ctx context.Context) error {
	refusal := c.checkPairing()
	if !c.e.mayBePaired(c.Tenant) || refusal == nil && c.Kind != mvcc.KindWrite && c.Round == nil {
		return refusal
	}
	if err := c.e.learnIn(ctx, c.Range, reign{c.state.Term, c.Epoch}, refusal != nil); err != nil {
		return err
	}
	return c.checkPairing()
}

func errNoStandby() error { return rpcerr.Invalid("tenant", "is not a standby") }

// checkPairing refuses a patch of a tenant that is no standby. Of a standby, it refuses all but raw commands, the confirmation
// of a fence, the rounds of a clone, and the tenant's erasure. A copy that gets its users' erasures is left to checkFence.
func (c *command) checkPairing() error {
	if !c.e.pairing(c.Tenant).Standby {
		if c.patches() {
			return errNoStandby()
		}
		if c.beganBeforeSwitch() {
			return rpcerr.NotPrimary(0)
		}
		return nil
	}
	closing, _ := c.Message.(*internalpb.CloseTimestampRequest)
	if c.Raw || c.erasesTenant() || closing.GetFence() || c.readsStandby() || c.e.pairing(c.Tenant).Erasing {
		return nil
	}
	return rpcerr.NotPrimary(0)
}

// beganBeforeSwitch reports whether the command comes from the coordinator of a transaction whose id is from before the tenant
// became the primary. The other cluster's oracle may have given out the same id. The coordinator would then take the copied
// intents and mark for its own, even in an abort. Recovery may settle such a transaction, because it has the id from an intent.
func (c *command) beganBeforeSwitch() bool {
	var start uint64
	switch r := c.Message.(type) {
	case *internalpb.PrewriteRequest:
		start = r.Start
	case *internalpb.SettleRequest:
		if r.Bytes != 0 { // recovery does not know the size
			start = r.Start
		}
	}
	return start != 0 && c.e.mayBePaired(c.Tenant) && proto.Timestamp(start) < c.e.cfg.Fences.PrimarySince(c.Tenant)
}

// readsStandby reports whether the command reads a standby for a clone. Such a tenant has the versions that its primary keeps,
// whatever the range's safe point says.
func (c *command) readsStandby() bool {
	return c.Round.GetStandby() && c.ForBackup() && c.e.pairing(c.Tenant).Standby
}

// erasesInCopy reports whether the command may be a part of an erasure, in a copy that accepts those despite its fence.
func (c *command) erasesInCopy() bool {
	if !c.e.pairing(c.Tenant).Erasing {
		return false
	}
	switch r := c.Message.(type) {
	case *vipkvpb.RedactRequest, *internalpb.EraseSenderRequest, *internalpb.DropIndexRequest:
		return true
	case *internalpb.PrewriteRequest:
		return r.Index && len(r.Members.GetSet()) == 0 && r.Members.GetRecord() == nil &&
			len(r.Part.Appends) == 0 && !mvcc.HasConversations(r.Part)
	}
	return false
}

func (c *command) patches() bool { return c.Raw && c.Kind == mvcc.KindWrite }

func (c *command) erasesTenant() bool {
	_, erases := c.Message.(*internalpb.EraseTenantRequest)
	return erases
}

// pairedWriters has the proposals that may concern a paired tenant, from before they take a timestamp until their outcome is
// known. The zero value is ready to use.
type pairedWriters struct {
	mu   sync.Mutex
	open map[chan struct{}]pairedWriter
}

type pairedWriter struct {
	rangeID proto.RangeID
	parts   int // the calls of end that are due
}

func (p *pairedWriters) begin(id proto.RangeID) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil {
		p.open = map[chan struct{}]pairedWriter{}
	}
	done := make(chan struct{})
	p.open[done] = pairedWriter{id, 1}
	return done
}

// end takes the result of begin, or nil.
func (p *pairedWriters) end(done chan struct{}) { p.addParts(done, -1) }

// split makes a writer, or nil, stand for one more proposal, which calls end too.
func (p *pairedWriters) split(done chan struct{}) { p.addParts(done, 1) }

func (p *pairedWriters) addParts(done chan struct{}, n int) {
	if done == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.open[done]
	w.parts += n
	if p.open[done] = w; w.parts == 0 {
		delete(p.open, done)
		close(done)
	}
}

func (p *pairedWriters) in(id proto.RangeID) (open []chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for done, of := range p.open {
		if of.rangeID == id {
			open = append(open, done)
		}
	}
	return open
}

// awaitPairedWriters waits for the proposals that a range has in pairedWriters now, except own. It waits for no intent.
func (e *Executor) awaitPairedWriters(ctx context.Context, id proto.RangeID, own chan struct{}) error {
	for _, done := range e.pairedWriters.in(id) {
		if done == own {
			continue
		}
		if err := e.cfg.Wait.Await(ctx, done); err != nil {
			return err
		}
	}
	return nil
}

// paired is the part of a group whose tenant is paired.
type paired struct {
	pairing proto.Pairing // before the group has taken its timestamps
	writer  chan struct{} // in pairedWriters
}

// beginPaired registers a group if its tenant is paired.
func (e *Executor) beginPaired(g *group) {
	if g.pairing = e.pairing(g.lane.id.tenant); g.pairing != (proto.Pairing{}) {
		g.writer = e.pairedWriters.begin(g.lane.id.rangeID)
	}
}

// journalAt returns WriteCommand.JournalAt for an evaluated group. It fails if the pairing has changed since beginPaired.
func (g *group) journalAt() (uint64, error) {
	c := g.writes[0].c
	if c.e.pairing(c.Tenant) != g.pairing {
		return 0, rpcerr.Throttled("the tenant's pairing has just changed", 0)
	}
	if !g.pairing.Journalled() || c.erasesTenant() {
		return 0, nil
	}
	return uint64(g.writes[0].at), nil
}

// journalGarbage adds an entry of the journal to a step of garbage collection for each tenant that needs one. own must have
// been in pairedWriters since before the step's view.
func (e *Executor) journalGarbage(ctx context.Context, d *internalpb.Descriptor, cmd *internalpb.Command, own chan struct{}) error {
	id, garbage := proto.RangeID(d.RangeId), cmd.GetCollect()
	if e.cfg.Pairing == nil || id == proto.SystemRange || len(garbage.Batch) == 0 {
		return nil
	}
	ctx, cancel := e.cfg.Wait.WithTimeout(ctx, evaluationTimeout)
	defer cancel()
	if err := e.learnIn(ctx, id, reign{cmd.EvalTerm, cmd.EpochVersion}, false); err != nil {
		return err
	}
	parts := e.pairedParts(garbage.Batch)
	if len(parts) == 0 {
		return nil
	}
	at, err := e.timestamps(ctx, 1) // after the view, so above all batches whose rows the step deletes
	if err != nil {
		return err
	}
	var entries storage.Batch
	for _, t := range slices.Sorted(maps.Keys(parts)) {
		if p := e.pairing(t); p.Standby {
			return rpcerr.NotPrimary(0)
		} else if p.Journalled() {
			entries.Set(keys.Journal(keys.Anchor(t, d.Start), at), parts[t].Bytes())
		}
	}
	garbage.Journal = entries.Bytes()
	// The step has no latches, so a write with an earlier timestamp could otherwise follow it in the log.
	return e.awaitPairedWriters(ctx, id, own)
}

// pairedParts returns the writes of each paired tenant in an encoded batch.
func (e *Executor) pairedParts(encoded []byte) map[proto.TenantID]*storage.Batch {
	batch, _ := storage.Decode(encoded) // replication refuses a malformed batch
	parts := map[proto.TenantID]*storage.Batch{}
	for op := range batch.Ops {
		key, _, _ := keys.ParseData(op.Key)
		t := keys.TenantOf(key)
		if parts[t] == nil && e.pairing(t) != (proto.Pairing{}) {
			parts[t] = new(storage.Batch)
		}
		if part := parts[t]; part != nil {
			part.Add(op)
		}
	}
	return parts
}
