package placement

import (
	"context"
	"fmt"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// downForMax bounds DrainNodeRequest.DownForMs: the time for which a drained node may be silent before its replicas are
// replaced.
const downForMax = 7 * 24 * time.Hour

// Drain keeps leaders and new replicas off a node until a later request sets Undo. Drain also sets how long the node
// may be silent before its replicas are replaced. It returns once the node's record is saved; the next ticks move the
// leaders.
//
// It fails with NotLeader if the driver is not active, and with InvalidArgument if the node is unknown or was removed.
// After an error from State, the change may still take effect.
func (d *Driver) Drain(ctx context.Context, req *vipkvpb.DrainNodeRequest) error {
	downForMs := req.GetDownForMs()
	if downForMs < 0 || downForMs > downForMax.Milliseconds() || req.GetUndo() && downForMs != 0 {
		return rpcerr.Invalid("down_for_ms", "must be between 0 and a week, and 0 if undo is set")
	}
	text := "drained by an administrator"
	if req.GetUndo() {
		text = "no longer drained"
	}
	return d.changeNode(ctx, "drain", text, req.GetNodeId(), func(_ *activation, rec *internalpb.NodeRecord) error {
		rec.Drained, rec.DownForMs = !req.GetUndo(), downForMs
		return nil
	})
}

// currentMember returns a member that was not removed, or an InvalidArgument error.
func (a *activation) currentMember(node uint64) (*member, error) {
	if m := a.memberOfNode(proto.NodeID(node)); m != nil && !m.rec.GetRemoved() {
		return m, nil
	}
	return nil, rpcerr.Invalid("node_id", fmt.Sprintf("node %d is not a member of this cluster", node))
}

// changeNode calls change, with d.mu held, on a copy of a member's record. Unless that fails, it adopts the copy and
// returns once it is saved. verb names the change in errors, and text is its event.
func (d *Driver) changeNode(
	ctx context.Context, verb, text string, id uint64, change func(*activation, *internalpb.NodeRecord) error,
) error {
	if err := d.acquireSaveToken(ctx); err != nil {
		return err
	}
	defer d.releaseSaveToken()
	d.mu.Lock()
	a := d.mu.act
	if a == nil {
		d.mu.Unlock()
		return notLeader()
	}
	m, err := a.currentMember(id)
	var rec *internalpb.NodeRecord
	if err == nil {
		rec = gproto.CloneOf(m.rec)
		err = change(a, rec)
	}
	if err != nil {
		d.mu.Unlock()
		return err
	}
	m.rec, a.dirtyNodes[m.node()], a.needsPlan = rec, rec, true
	d.mu.Unlock()
	if err := d.flushAll(ctx); err != nil {
		return fmt.Errorf("%s node %d: %w", verb, id, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act != a {
		return notLeader() // the activation ended, perhaps before the record was saved
	}
	d.cfg.Events.Emit(event.Event{Kind: event.Node, Node: m.node()}, "%s", text)
	return nil
}
