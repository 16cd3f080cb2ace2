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
	id, downForMs := proto.NodeID(req.GetNodeId()), req.GetDownForMs()
	if downForMs < 0 || downForMs > downForMax.Milliseconds() || req.GetUndo() && downForMs != 0 {
		return rpcerr.Invalid("down_for_ms", "must be between 0 and a week, and 0 if undo is set")
	}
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
	m := a.memberOfNode(id)
	if m == nil || m.rec.GetRemoved() {
		d.mu.Unlock()
		return rpcerr.Invalid("node_id", fmt.Sprintf("node %d is not a member of this cluster", id))
	}
	rec := gproto.Clone(m.rec).(*internalpb.NodeRecord)
	rec.Drained, rec.DownForMs = !req.GetUndo(), downForMs
	m.rec, a.dirtyNodes[id], a.needsPlan = rec, rec, true
	d.mu.Unlock()
	if err := d.flushAll(ctx); err != nil {
		return fmt.Errorf("drain node %d: %w", id, err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act != a {
		return notLeader() // the activation ended, perhaps before the record was saved
	}
	text := "drained by an administrator"
	if req.GetUndo() {
		text = "no longer drained"
	}
	d.cfg.Events.Emit(event.Event{Kind: event.Node, Node: id}, "%s", text)
	return nil
}
