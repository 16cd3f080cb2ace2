package txn

import (
	"context"
	"fmt"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Collect carries out the next step of a walk, which is one pass of garbage collection over a range. This store must
// lead the range. done is true after the last step. After an error, done has no meaning, and the caller must start a
// new walk, which finds the remaining garbage. A range may have only one walk at a time.
func (e *Executor) Collect(
	ctx context.Context, id proto.RangeID, walk *mvcc.Walk,
) (done bool, err error) {
	leader, err := e.cfg.Engine.Begin(ctx, id)
	if err != nil {
		return false, err
	}
	writer := e.pairedWriters.begin(id)
	defer e.pairedWriters.end(writer)
	garbage, state, done, err := e.findGarbage(id, walk)
	for _, locked := range walk.UnsettledTxns() {
		if tenant, _, _, err := keys.ParseReplicated(locked.Key); err == nil {
			e.cfg.Recover(ctx, tenant, locked)
		}
	}
	if err != nil || garbage == nil {
		return done, err
	}
	cmd := &internalpb.Command{
		EpochVersion: state.Desc.Epoch.Version, EvalTerm: leader.Term,
		Kind: &internalpb.Command_Collect{Collect: garbage},
	}
	if err := e.journalGarbage(ctx, state.Desc, cmd, writer); err != nil {
		return false, err
	}
	change := e.beginChange(id, cmd, garbage.Batch)
	// Wait for the outcome even if ctx is cancelled, so that the next walk sees the effect of this command.
	err = e.cfg.Engine.Propose(context.WithoutCancel(ctx), id, cmd)
	change.End(err == nil)
	return done, err
}

// findGarbage runs the walk's next step on a fresh view.
func (e *Executor) findGarbage(
	id proto.RangeID, walk *mvcc.Walk,
) (garbage *internalpb.CollectCommand, state *internalpb.RangeState, done bool, err error) {
	view := e.cfg.Engine.NewView()
	defer func() {
		if closeErr := view.Close(); err == nil && closeErr != nil {
			err = fmt.Errorf("range %d: close a view: %w", id, closeErr)
		}
	}()
	if state, err = e.cfg.Engine.StateIn(view, id); err != nil {
		return nil, nil, false, err
	}
	garbage, done, err = walk.Step(view, state)
	return garbage, state, done, err
}
