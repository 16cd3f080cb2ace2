package placement

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const (
	lookupDefault = 100     // how many ranges Lookup returns if the request sets no limit
	lookupMax     = 1000    // the most ranges that Lookup returns
	allocateMax   = 100_000 // the most ids that one call of AllocateIDs hands out
)

// Heartbeat records a store's report and returns the cluster's members and the scheduling steps for the store. It does
// no I/O. The driver retains parts of both the request and the response, so the caller must not modify either.
//
// It fails with NotLeader if the driver is not active, with InvalidArgument if the store is unknown, was removed or
// belongs to another node, and with Throttled while the store is being removed.
func (d *Driver) Heartbeat(
	_ context.Context, req *internalpb.HeartbeatRequest,
) (*internalpb.HeartbeatResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	m := a.member(proto.StoreID(req.GetStore().GetStoreId()))
	if err := m.checkMembership(req.GetStore()); err != nil {
		return nil, err
	}
	bootEpoch := req.GetStore().GetBootEpoch()
	if bootEpoch < m.bootEpoch ||
		(bootEpoch == m.bootEpoch && req.GetSequence() <= m.sequence && m.heard) {
		return a.membership(), nil // a newer heartbeat has overtaken this one
	}
	if req.GetChangesOnly() &&
		(!m.heard || bootEpoch != m.bootEpoch || req.GetSequence() != m.sequence+1) {
		resp := a.membership()
		resp.WantsAll = true // this driver lacks the report that the changes are based on
		return resp, nil
	}
	draining := req.GetDraining() || req.GetSlowDisk() || req.GetLowDisk()
	if !m.heard || m.wantsDrain != draining {
		a.needsPlan = true
	}
	if bootEpoch != m.bootEpoch {
		m.standing, m.untilMs, m.holdMs = nil, 0, 0 // a slow node may have got more CPUs
	}
	if m.pace = req.GetPace(); !m.heard && m.pace.GetSlow() {
		m.slow = true
		m.hold(d.cfg.NowMs())
	}
	m.heard, m.lastHeartbeatMs = true, d.cfg.NowMs()
	m.bootEpoch, m.sequence = bootEpoch, req.GetSequence()
	m.used, m.capacity = req.GetUsedBytes(), req.GetCapacityBytes()
	m.available, m.reserve = req.GetAvailableBytes(), req.GetReserveBytes()
	m.lowDisk, m.overload, m.scrub = req.GetLowDisk(), req.GetOverload(), req.GetScrub()
	m.journalShare = req.GetJournalShare()
	m.replicas, m.wantsDrain, m.slowDisk = req.GetReplicas(), draining, req.GetSlowDisk()
	m.unreached, m.saved = req.GetUnreached(), req.GetSaved()
	m.unconfirmed, m.stopping = req.GetUnconfirmed(), req.GetDraining()
	a.revive(m)
	a.updateNode(m, req.GetNode())
	if issue := req.GetStore().GetIssue(); issue > m.rec.GetIssue() {
		// Issue is the number of the node's newest certificate. If the records were restored from an older copy, the
		// node may hold a newer certificate than its record shows.
		rec := gproto.Clone(m.rec).(*internalpb.NodeRecord)
		rec.Issue = issue
		m.rec = rec
		a.dirtyNodes[m.node()] = rec
		a.rebuildMemberStates()
	}
	if g := req.GetStore().GetGeneration(); g > m.generation {
		m.generation, m.bootID = g, req.GetStore().GetBoot()
		a.rebuildMemberStates()
	}
	resp := a.membership()
	resp.Settings, resp.Standing = a.settingsAfter(m.saved.GetSettingsRevision()), a.standingOf(m)
	resp.Slow, resp.Exclusive = m.slow, a.policies.exclusivePool(a.poolOf(m))
	d.emitMerges(a, req.GetLed())
	a.applyReports(m, req)
	resp.Capacity = a.applyLoad(m, req.GetLoad(), &d.cfg)
	for _, id := range a.planner.RangesWithOperator() {
		if r := a.ranges.byID[id]; r != nil && r.Leader == m.store() {
			if step := a.planner.Step(r); step != nil {
				resp.Steps = append(resp.Steps, step)
			}
		}
	}
	resp.Hurry = a.loadAwaits(m.store())
	resp.Gone = a.removedOrphans(req.GetOrphans())
	return resp, nil
}

// applyReports stores the range reports of a heartbeat, and updates the set of ranges that the member leads.
func (a *activation) applyReports(m *member, req *internalpb.HeartbeatRequest) {
	notLed := map[proto.RangeID]struct{}{} // ranges that the member no longer leads
	if !req.GetChangesOnly() {
		maps.Copy(notLed, m.ledRanges)
		m.ledRanges = map[proto.RangeID]struct{}{}
	}
	for _, id := range req.GetNotLed() {
		notLed[proto.RangeID(id)] = struct{}{}
	}
	for _, h := range req.GetLed() {
		if id := proto.RangeID(h.GetDesc().GetRangeId()); a.applyReport(m, h) == nil {
			notLed[id] = struct{}{}
		} else {
			m.ledRanges[id] = struct{}{}
			delete(notLed, id)
		}
	}
	for id := range notLed {
		delete(m.ledRanges, id)
		if r := a.ranges.byID[id]; r != nil && r.Leader == m.store() {
			r.Leader, a.needsPlan = 0, true
		}
	}
}

// Membership returns the part of a heartbeat response that is the same for all stores: the members and the cluster's
// health. It returns nil when the driver is not active.
func (d *Driver) Membership() *internalpb.HeartbeatResponse {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act == nil {
		return nil
	}
	return d.mu.act.membership()
}

func (a *activation) membership() *internalpb.HeartbeatResponse {
	return &internalpb.HeartbeatResponse{
		Nodes: a.infos, NodeOfStore: a.nodeOfStore, Members: a.states, Health: a.health, Version: a.version,
	}
}

// checkMembership refuses heartbeats from stores that are not members. m is nil when the store is unknown.
func (m *member) checkMembership(from *internalpb.StoreInfo) error {
	switch {
	case m == nil:
		return rpcerr.Invalid("store", fmt.Sprintf(
			"store %d is not known to this cluster; it has to join first", from.GetStoreId()))
	case proto.NodeID(from.GetNodeId()) != m.node(): // only the node id is authenticated
		return rpcerr.Invalid("store", fmt.Sprintf("store %d belongs to node %d, not to node %d",
			m.store(), m.node(), from.GetNodeId()))
	case m.rec.GetRemoved():
		return removedError("store", m.node())
	case m.removing:
		return rpcerr.Throttled(fmt.Sprintf("node %d is being removed", m.node()), time.Second)
	}
	return nil
}

// updateNode stores a node's changed names and addresses, unless they exceed nodeInfoMax. Flush saves them later.
func (a *activation) updateNode(m *member, info *internalpb.NodeInfo) {
	if proto.NodeID(info.GetNodeId()) != m.node() || gproto.Equal(info, m.rec.GetNode()) ||
		info.GetBootEpoch() < m.rec.GetNode().GetBootEpoch() || gproto.Size(info) > nodeInfoMax {
		return
	}
	rec := gproto.Clone(m.rec).(*internalpb.NodeRecord)
	rec.Node, rec.ClusterId = gproto.Clone(info).(*internalpb.NodeInfo), a.clusterID
	m.rec = rec
	a.dirtyNodes[m.node()] = rec
	a.rebuildMemberLists()
}

// removedOrphans returns the orphans that are proven to be removed, or whose ranges have merged (I3). An orphan is a replica that
// has had no leader for a long time, so its store asks the driver whether the replica still belongs to the range.
func (a *activation) removedOrphans(
	orphans []*internalpb.OrphanReplica,
) []*internalpb.OrphanReplica {
	var out []*internalpb.OrphanReplica
	for _, o := range orphans {
		if a.ranges.hasMerged(o.GetRangeId(), o.GetStart(), o.GetVersion()) {
			out = append(out, &internalpb.OrphanReplica{RangeId: o.RangeId, ReplicaId: o.ReplicaId, Merged: true})
			continue
		}
		r := a.ranges.byID[proto.RangeID(o.GetRangeId())]
		if r == nil || o.GetReplicaId() >= r.Desc.GetNextReplicaId() {
			continue
		}
		if !slices.ContainsFunc(r.Desc.GetReplicas(), func(rep *internalpb.Replica) bool {
			return rep.GetReplicaId() == o.GetReplicaId()
		}) {
			out = append(out, o)
		}
	}
	return out
}

// Lookup returns the cluster's nodes and the known ranges. The ranges are in key order, beginning with the one that
// holds req.Start. It returns at most req.Limit ranges (default 100, at most 1000). LeaderStore is 0 for a range whose
// leader is unknown.
func (d *Driver) Lookup(
	_ context.Context, req *internalpb.LookupRequest,
) (*internalpb.LookupResponse, error) {
	limit := min(int(req.GetLimit()), lookupMax)
	if limit == 0 {
		limit = lookupDefault
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	resp := &internalpb.LookupResponse{Nodes: a.infos, NodeOfStore: a.nodeOfStore}
	for _, r := range a.ranges.lookup(req.GetStart(), limit) {
		resp.Ranges = append(resp.Ranges, &internalpb.RangeLocation{
			Desc: r.Desc, LeaderStore: uint64(r.Leader), Term: r.Term,
		})
	}
	return resp, nil
}
