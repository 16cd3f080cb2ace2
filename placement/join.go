package placement

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// nodeInfoMax bounds a node's names and addresses, in bytes. The limit is needed because every node keeps them, and
// every heartbeat response contains them.
const nodeInfoMax = 4 << 10

// Join adds a node to the cluster. The request's public key identifies the node. A node without an id gets a new id,
// which is also the id of its store. Join saves the node's record before it returns. A retry with the same key gets the
// same ids.
//
// A request that already has a node id comes from a member that has lost its private key. Join increments that member's
// certificate number (NodeRecord.Issue), which revokes the old certificate.
//
// Join fails with NotLeader if the driver is not active, and passes on errors from State. It fails with InvalidArgument
// if the given id is unknown or was removed, if a live node asks for a new certificate, if the peer address belongs
// to another live node, or if the binary is too old for the cluster.
func (d *Driver) Join(
	ctx context.Context, req *internalpb.JoinRequest,
) (*internalpb.JoinResponse, error) {
	info := req.GetNode()
	if info.GetPeerAddress() == "" {
		return nil, rpcerr.Invalid("node.peer_address", "is needed to join")
	}
	if size := gproto.Size(info); size > nodeInfoMax {
		return nil, rpcerr.Invalid("node", fmt.Sprintf(
			"has %d bytes of names and addresses, the limit is %d",
			size, nodeInfoMax))
	}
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
	rec, stale, err := a.admit(req, d.nowLocked()-d.cfg.UnreachableAfter.Milliseconds())
	if stale != nil {
		// The stale member must not become live, and get replicas, while its removal is saved (I7).
		m := a.member(proto.StoreID(stale.StoreId))
		m.removing = true
		defer func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			m.removing = false
		}()
	}
	d.mu.Unlock()
	if err != nil {
		return nil, err
	}
	var kvs []KV
	for _, r := range []*internalpb.NodeRecord{rec, stale} {
		if r == nil {
			continue
		}
		kv, err := encodeRecord(nodeKey(proto.NodeID(r.Node.NodeId)), r)
		if err != nil {
			return nil, err
		}
		kvs = append(kvs, kv)
	}
	err = d.state.Save(ctx, a.term, kvs, nil)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		a.undoSave(rec, stale)
		return nil, fmt.Errorf("join node %d: %w", rec.Node.NodeId, err)
	}
	// The records are saved, so the response is valid even if this activation has ended.
	now := d.cfg.NowMs()
	if stale != nil {
		a.putRecord(stale, now)
	}
	a.putRecord(rec, now)
	d.cfg.Logger.Info("node joined", "node", rec.Node.NodeId, "peer_address", rec.Node.PeerAddress)
	d.cfg.Events.Emit(event.Event{Kind: event.Node, Node: proto.NodeID(rec.Node.NodeId)},
		"joined from %s", rec.Node.PeerAddress)
	return &internalpb.JoinResponse{
		ClusterId: d.cfg.ClusterID, NodeId: rec.Node.NodeId, StoreId: rec.StoreId, Issue: rec.Issue,
		Nodes: a.infos, NodeOfStore: a.nodeOfStore, Version: a.version, Settings: a.settingsAfter(0),
	}, nil
}

// admit returns the record for a joining node. A new node gets an id above all earlier ids. A member that has been
// silent since before cutoffMs counts as stopped (see member.mayBeRunning).
//
// A member is stale if it joined from the same peer address with another key, never sent a heartbeat, and holds no
// replicas. If such a member exists, admit also returns its record, marked as removed. The caller must save both
// records together.
func (a *activation) admit(
	req *internalpb.JoinRequest, cutoffMs int64,
) (rec, stale *internalpb.NodeRecord, err error) {
	if err := a.checkBinary(req.GetNode()); err != nil {
		return nil, nil, err
	}
	info := gproto.Clone(req.GetNode()).(*internalpb.NodeInfo)
	info.BootEpoch = 0 // no heartbeat yet
	hash := sha256.Sum256(req.GetPublicKey())
	if info.GetNodeId() != 0 {
		rec, err := a.renew(info, hash[:], cutoffMs)
		return rec, nil, err
	}
	var highestID uint64
	for _, m := range a.members {
		highestID = max(highestID, uint64(m.node()), uint64(m.store()))
		if len(req.GetPublicKey()) > 0 && bytes.Equal(m.rec.GetPublicKeyHash(), hash[:]) &&
			!m.rec.GetRemoved() {
			return m.rejoin(info), nil, nil // the answer to its first request was lost
		}
		if m.rec.GetNode().GetPeerAddress() != info.GetPeerAddress() || m.rec.GetRemoved() {
			continue
		}
		if m.mayBeRunning(cutoffMs) {
			return nil, nil, rpcerr.Invalid("node.peer_address", fmt.Sprintf(
				"%s belongs to node %d, which %s",
				info.GetPeerAddress(), m.node(), m.runningText()))
		}
		if !m.heard && m.rec.GetNode().GetBootEpoch() == 0 && len(a.rangesOn(m.store())) == 0 {
			// The stale member may have a certificate, which must become invalid.
			stale = gproto.Clone(m.rec).(*internalpb.NodeRecord)
			stale.Removed = true
		}
	}
	info.NodeId = highestID + 1
	return &internalpb.NodeRecord{
		Node: info, StoreId: highestID + 1, PublicKeyHash: hash[:], Issue: 1}, stale, nil
}

// rejoin returns the record of a member that asks to join again. Before the member's first heartbeat, the record takes
// the addresses of the request. After that, only heartbeats change the addresses, so another machine cannot change them
// by joining in the member's name.
func (m *member) rejoin(info *internalpb.NodeInfo) *internalpb.NodeRecord {
	rec := gproto.Clone(m.rec).(*internalpb.NodeRecord)
	if rec.Node.GetBootEpoch() == 0 {
		info.NodeId = uint64(m.node())
		rec.Node = info
	}
	return rec
}

// renew returns the record of a member that has lost its key, updated with the hash of the member's new key.
func (a *activation) renew(
	info *internalpb.NodeInfo, hash []byte, cutoffMs int64,
) (*internalpb.NodeRecord, error) {
	id := proto.NodeID(info.GetNodeId())
	m := a.memberOfNode(id)
	switch {
	case m == nil:
		return nil, rpcerr.Invalid("node.node_id", fmt.Sprintf("node %d is not known to this cluster",
			id))
	case m.rec.GetRemoved():
		return nil, removedError("node.node_id", id)
	}
	rec := m.rejoin(info)
	if bytes.Equal(rec.PublicKeyHash, hash) {
		return rec, nil
	}
	if m.mayBeRunning(cutoffMs) {
		return nil, rpcerr.Invalid("node.node_id", fmt.Sprintf(
			"node %d %s: stop it before it gets a new certificate", id, m.runningText()))
	}
	rec.PublicKeyHash, rec.Issue = hash, rec.Issue+1
	return rec, nil
}

// mayBeRunning reports whether the member's last heartbeat arrived at or after cutoffMs. If no heartbeat has arrived
// yet, the start of the activation counts as one, because the member may have reported to the previous driver. A member
// that joined during this activation does not count as running until its first heartbeat.
func (m *member) mayBeRunning(cutoffMs int64) bool {
	return m.lastHeartbeatMs >= cutoffMs && (m.heard || !m.newlyJoined)
}

// runningText returns "is running" or "may be running" with the reason, for use in an error message. Call it only if
// mayBeRunning is true.
func (m *member) runningText() string {
	if m.heard {
		return "is running"
	}
	return "may be running (the placement driver has just started and awaits its first heartbeat)"
}

// undoSave handles a failed save of records, which may still have taken effect. It makes the next flush write the
// members' old records again. It ignores records that are nil or belong to no member.
func (a *activation) undoSave(recs ...*internalpb.NodeRecord) {
	for _, rec := range recs {
		if m := a.member(proto.StoreID(rec.GetStoreId())); m != nil {
			a.dirtyNodes[m.node()] = m.rec
		}
	}
}

// putRecord adopts a record that was just saved. It adds the member, or replaces the member's record and drops any
// unsaved change of that record.
func (a *activation) putRecord(rec *internalpb.NodeRecord, now int64) {
	if m := a.member(proto.StoreID(rec.StoreId)); m != nil {
		m.rec = rec
		delete(a.dirtyNodes, m.node())
	} else {
		a.members = append(a.members, &member{rec: rec, lastHeartbeatMs: now, newlyJoined: true})
	}
	a.rebuildMemberLists()
}

// AllocateIDs hands out req.Count (1 to 100,000) consecutive ids for ranges. No id is ever handed out twice.
func (d *Driver) AllocateIDs(
	ctx context.Context, req *internalpb.AllocateIdsRequest,
) (*internalpb.AllocateIdsResponse, error) {
	count := uint64(req.GetCount())
	if count == 0 || count > allocateMax {
		return nil, rpcerr.Invalid("count", fmt.Sprintf("must be 1 to %d", allocateMax))
	}
	first, _, err := d.takeIDs(count)
	if err != nil {
		return nil, err
	}
	if first == 0 {
		if first, err = d.saveAndTakeIDs(ctx, count); err != nil {
			return nil, err
		}
	}
	return &internalpb.AllocateIdsResponse{First: first}, nil
}

// saveAndTakeIDs saves a higher limit for the allocator, which reserves a new block of ids, and takes count ids.
func (d *Driver) saveAndTakeIDs(ctx context.Context, count uint64) (first uint64, err error) {
	if err := d.acquireSaveToken(ctx); err != nil {
		return 0, err
	}
	defer d.releaseSaveToken()
	for {
		// Try the reserved block first: another call may have reserved a new block while this call waited for the
		// token. The loop is needed because other calls may use up the block that this call reserves.
		first, a, err := d.takeIDs(count)
		if err != nil || first != 0 {
			return first, err
		}
		d.mu.Lock()
		limit := a.nextID + count + d.cfg.IDBlock
		d.mu.Unlock()
		kv, err := encodeRecord([]byte(allocatorKey), &internalpb.AllocatorRecord{Next: limit})
		if err != nil {
			return 0, err
		}
		if err := d.state.Save(ctx, a.term, []KV{kv}, nil); err != nil {
			return 0, fmt.Errorf("save the allocator: %w", err)
		}
		d.mu.Lock()
		a.idLimit = limit
		d.mu.Unlock()
	}
}

// takeIDs takes count ids from the reserved block, and returns the first of them and the current activation. If the
// block has too few ids left, first is 0.
func (d *Driver) takeIDs(count uint64) (first uint64, a *activation, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a = d.mu.act
	if a == nil {
		return 0, nil, notLeader()
	}
	if a.nextID+count > a.idLimit {
		return 0, a, nil
	}
	first = a.nextID
	a.nextID += count
	return first, a, nil
}
