package placement

import (
	"context"
	"errors"
	"fmt"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ErrNotRemovable means that the node cannot be removed now. The error that wraps it gives the reason and the remedy.
var ErrNotRemovable = errors.New("cannot be removed now")

// splitReportMs is how long after the report of one half of a split Remove expects that of the other.
const splitReportMs = 5000

// removedError is the error for a request about a removed node.
func removedError(field string, id proto.NodeID) error {
	return rpcerr.Invalid(field, fmt.Sprintf("node %d was removed from the cluster: "+
		"empty its directories and let it join as a new node", id))
}

// Remove permanently removes a stopped node from the cluster, and returns the node's last known names and addresses.
// The node's record stays, so that its id is never reused and all nodes refuse its certificate. Removing a node again
// changes nothing.
//
// Remove fails with ErrNotRemovable if the node sent a heartbeat within UnreachableAfter or may still hold replicas
// (I7). It fails with Throttled while it knows only one half of a recent split. It can also fail with NotLeader, with
// InvalidArgument for an unknown node, or with an error from State.
func (d *Driver) Remove(ctx context.Context, id proto.NodeID) (*internalpb.NodeInfo, error) {
	if err := d.acquireSaveToken(ctx); err != nil {
		return nil, err
	}
	defer d.releaseSaveToken()
	d.mu.Lock()
	a := d.mu.act
	if a == nil {
		d.mu.Unlock()
		return nil, notLeader()
	}
	m, err := a.removable(id, d.nowLocked(), &d.cfg)
	if err != nil {
		d.mu.Unlock()
		return nil, err
	}
	rec := gproto.Clone(m.rec).(*internalpb.NodeRecord)
	m.removing = !rec.Removed
	d.mu.Unlock()
	if rec.Removed {
		return rec.Node, nil
	}
	rec.Removed = true
	kv, err := encodeRecord(nodeKey(id), rec)
	if err == nil {
		err = d.state.Save(ctx, a.term, []KV{kv}, nil)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	m.removing = false
	if err != nil {
		a.undoSave(rec)
		return nil, fmt.Errorf("remove node %d: %w", id, err)
	}
	a.putRecord(rec, d.cfg.NowMs())
	d.cfg.Logger.Info("node removed", "node", uint64(id), "peer_address", rec.Node.GetPeerAddress())
	d.cfg.Events.Emit(event.Event{Kind: event.Node, Node: id}, "removed from the cluster")
	return rec.Node, nil
}

// removable returns the node's member if the node may be removed now or is already removed. Otherwise the error says
// why the node cannot be removed.
func (a *activation) removable(id proto.NodeID, now int64, cfg *Config) (*member, error) {
	m := a.memberOfNode(id)
	if m == nil {
		return nil, rpcerr.Invalid("node_id",
			fmt.Sprintf("node %d is not known to this cluster", id))
	}
	if m.rec.GetRemoved() {
		return m, nil
	}
	refuse := func(format string, args ...any) (*member, error) {
		return nil, fmt.Errorf("node %d %w: %s", id, ErrNotRemovable, fmt.Sprintf(format, args...))
	}
	silent := time.Duration(now-m.lastHeartbeatMs) * time.Millisecond
	retryAfter := (cfg.UnreachableAfter - silent).Truncate(time.Second) + time.Second
	switch held := a.rangesOn(m.store()); {
	case silent <= cfg.UnreachableAfter && m.heard:
		return refuse("it is running, or was a moment ago: stop it, and try again %v later",
			retryAfter)
	case silent <= cfg.UnreachableAfter:
		return refuse("it has just joined or the placement driver has just started, so it may "+
			"be running: try again in %v", retryAfter)
	case len(held) > 0:
		return refuse("it still holds replicas of %d ranges, the first is range %d: they are "+
			"replaced once the node has been silent for %v, if %d other nodes are live. "+
			"Try again after that", len(held), held[0], m.lostAfter(cfg), cfg.Schedule.Replicas)
	case a.ranges.allReported():
		return m, nil
	case a.splitMs != 0 && now-a.splitMs < splitReportMs:
		return nil, rpcerr.Throttled("a range has just split, and not every range has a leader that has reported", cfg.Tick)
	}
	return refuse("not every range has a leader that has reported, so the node may still " +
		"hold replicas: try again when vipkv status shows no range without a leader")
}

// rangesOn returns the ids of the ranges that have a replica of any role on a store.
func (a *activation) rangesOn(store proto.StoreID) (ids []proto.RangeID) {
	for _, r := range a.ranges.ordered {
		for _, rep := range r.Desc.GetReplicas() {
			if proto.StoreID(rep.GetStoreId()) == store {
				ids = append(ids, r.ID())
			}
		}
	}
	return ids
}
