package placement

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/problem"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// member is a node with its one store, as this activation knows it.
type member struct {
	rec *internalpb.NodeRecord // replaced, never changed in place

	// The following fields come from heartbeats to this activation. Heartbeats that arrive out of order are ignored.
	heard bool // a heartbeat has arrived
	// lastHeartbeatMs is the time of the last heartbeat. Before the first one, it is the time of the activation or the
	// join.
	lastHeartbeatMs int64
	bootEpoch       uint64 // how often the store has been started, according to the last heartbeat
	sequence        uint64 // the number of the last heartbeat; restarts with each new bootEpoch
	// generation is the highest generation that the store has reported. The generation is a counter in the store's data
	// directory. Other nodes use it to detect a process that runs on an old copy of that directory (see
	// internalpb.Process).
	generation uint64
	bootID     []byte // identifies the process that reported this generation

	used, capacity, available uint64 // bytes: size of its files, disk size, free disk space
	reserve                   uint64 // bytes of its disk to keep free
	replicas                  uint32 // the number of replicas on its store
	wantsDrain                bool   // the node is stopping, or slowDisk or lowDisk is true
	slowDisk                  bool   // its disk is slower than those of other nodes
	lowDisk                   bool   // its disk has less free space than the reserve

	slowness
	overload *vipkvpb.Overload     // nil unless the node sheds load; immutable
	scrub    *vipkvpb.WorkProgress // nil between two scrubs; immutable

	journalShare float64 // the part of its disk that journals take

	ledRanges map[proto.RangeID]struct{} // the ranges that it leads
	saved     *internalpb.VersionReport  // its versions; nil if its binary knows only version 1
	unreached []uint64                   // ids of the nodes that it cannot reach

	unconfirmed []uint64             // ids of the nodes with which its process has not exchanged pings yet
	stopping    bool                 // the node was told to stop
	standing    *internalpb.Standing // as of the last survey of its process, or nil; never changed in place

	newlyJoined bool // it joined during this activation, so no earlier driver has heard from it
	removing    bool // Remove or Join is saving its removal; its heartbeats are refused meanwhile

	// activation.updateStates sets the next two fields. A store that has sent no heartbeat to this activation is
	// Unreachable. awaited is true while the driver still waits for that first heartbeat (see
	// firstHeartbeatGraceFactor). An awaited store may be live, so it does not count as down when the planner checks a
	// range's quorum (I8).
	state   schedule.StoreState
	awaited bool
}

func (m *member) node() proto.NodeID   { return proto.NodeID(m.rec.GetNode().GetNodeId()) }
func (m *member) store() proto.StoreID { return proto.StoreID(m.rec.GetStoreId()) }

// shouldDrain reports whether the store should lead no ranges and receive no new replicas: the node is stopping, its
// disk is slow or is low on space, or an administrator drained or decommissioned it.
func (m *member) shouldDrain() bool { return m.wantsDrain || m.rec.GetDrained() || m.rec.GetLeaving() }

// lostAfter returns how long the store may be silent before it is lost (I4).
func (m *member) lostAfter(cfg *Config) time.Duration {
	if m.rec.GetDead() {
		return m.unreachableAfter(cfg)
	}
	return max(cfg.LostAfter, time.Duration(m.rec.GetDownForMs())*time.Millisecond)
}

// activation is the driver's state in one term of leadership.
type activation struct {
	term      uint64
	clusterID []byte
	members   []*member // sorted by store id
	ranges    *rangeMap
	planner   *schedule.Planner
	needsPlan bool                      // the planner's input has changed since it last ran
	ticks     uint64                    // the number of calls of Driver.Tick
	health    *internalpb.ClusterHealth // as of the planner's last run and the last survey; never changed in place

	splitMs    int64 // when the ranges last had new bounds; 0: never
	othersDown bool  // Standing.OthersDown, as of the last survey

	version *internalpb.VersionRecord // as saved; replaced, never changed in place
	// target is the version that a joining node must know. It is above the target in version while the save of a new
	// target is in flight or has failed, since that save may still take effect.
	target version.Version

	// settings is as saved; replaced, never changed in place. Changing it takes both Driver.mu and the save token.
	settings        *internalpb.SettingsRecord
	settingsInDoubt bool // the last save of the settings has failed; guarded by the save token

	pools     *vipkvpb.CapacityResponse // for heartbeats, as of the tick poolsTick; never changed in place
	poolsTick uint64

	problemAges problem.Ages

	policies policies
	merges   merges
	reserved map[uint32]uint64 // request units a second, by tenant; see loadReservations

	nextID, idLimit uint64 // ids in [nextID, idLimit) may be handed out

	// The records that have changed and still have to be saved. After a save, Flush deletes an entry unless the record
	// has changed again meanwhile. A nil descriptor stands for a range that has merged, whose record is deleted.
	dirtyRanges map[proto.RangeID]*internalpb.Descriptor
	dirtyNodes  map[proto.NodeID]*internalpb.NodeRecord

	// The member lists for responses. Responses share these slices, so a change of the members builds new slices
	// instead of modifying the old ones. A removed member is left out of infos and nodeOfStore. It stays in states
	// forever, so that every node learns of the removal.
	infos       []*internalpb.NodeInfo
	nodeOfStore []uint64 // flattened pairs of store id and node id
	states      []*internalpb.MemberState
}

// load builds an activation from the records.
func (d *Driver) load(ctx context.Context, term uint64) (*activation, error) {
	a := &activation{
		term: term, clusterID: d.cfg.ClusterID, ranges: newRangeMap(),
		planner: schedule.New(d.cfg.Schedule), needsPlan: true,
		merges:      merges{requests: map[proto.RangeID]mergeRequest{}},
		dirtyRanges: map[proto.RangeID]*internalpb.Descriptor{},
		dirtyNodes:  map[proto.NodeID]*internalpb.NodeRecord{},
	}
	if err := a.loadNodes(ctx, d.state); err != nil {
		return nil, err
	}
	if err := a.loadRanges(ctx, d.state); err != nil {
		return nil, err
	}
	a.version = &internalpb.VersionRecord{}
	if err := d.loadRecord(ctx, term, versionKey, a.version); err != nil {
		return nil, err
	}
	a.target, a.settings = version.Of(a.version.Target), &internalpb.SettingsRecord{}
	if err := d.loadRecord(ctx, term, settingsKey, a.settings); err != nil {
		return nil, err
	}
	if err := d.loadReservations(ctx, a); err != nil {
		return nil, err
	}
	if err := d.loadPolicies(ctx, a); err != nil {
		return nil, err
	}
	var alloc internalpb.AllocatorRecord
	kvs, err := d.state.Load(ctx, term, allocatorKey)
	if err != nil {
		return nil, fmt.Errorf("load the allocator: %w", err)
	}
	if len(kvs) != 1 || gproto.Unmarshal(kvs[0].Value, &alloc) != nil || alloc.Next == 0 {
		return nil, fmt.Errorf("load the allocator: the record %q is missing or damaged", allocatorKey)
	}
	a.nextID, a.idLimit = alloc.Next, alloc.Next
	return a, nil
}

func (a *activation) loadNodes(ctx context.Context, state State) error {
	kvs, err := state.Load(ctx, a.term, nodePrefix)
	if err != nil {
		return fmt.Errorf("load nodes: %w", err)
	}
	for _, kv := range kvs {
		rec := &internalpb.NodeRecord{}
		if err := gproto.Unmarshal(kv.Value, rec); err != nil {
			return fmt.Errorf("load nodes: record %q: %w", kv.Key, err)
		}
		if len(rec.ClusterId) > 0 && !bytes.Equal(rec.ClusterId, a.clusterID) {
			// This cluster was restored from a copy of another cluster, and the record still has the node's addresses
			// in the original cluster. Clear them, because the original cluster may still be running there.
			rec.Node.PeerAddress, rec.Node.ClientAddress, rec.Node.HttpAddress = "", "", ""
		}
		a.members = append(a.members, &member{rec: rec})
	}
	a.rebuildMemberLists()
	return nil
}

func (a *activation) loadRanges(ctx context.Context, state State) error {
	kvs, err := state.Load(ctx, a.term, rangePrefix)
	if err != nil {
		return fmt.Errorf("load ranges: %w", err)
	}
	descs := make([]*internalpb.Descriptor, 0, len(kvs))
	for _, kv := range kvs {
		rec := &internalpb.RangeRecord{}
		if err := gproto.Unmarshal(kv.Value, rec); err != nil {
			return fmt.Errorf("load ranges: record %q: %w", kv.Key, err)
		}
		if rec.GetDesc().GetEpoch() == nil {
			return fmt.Errorf("load ranges: record %q has no descriptor", kv.Key)
		}
		descs = append(descs, rec.Desc)
	}
	// Newer descriptors come last, so that they displace older ones.
	slices.SortStableFunc(descs, func(x, y *internalpb.Descriptor) int {
		switch {
		case newer(y, x):
			return -1
		case newer(x, y):
			return 1
		}
		return 0
	})
	for _, desc := range descs {
		a.ranges.put(desc)
	}
	a.forgetMerged()
	return nil
}

// member returns the member that has the given store, or nil.
func (a *activation) member(store proto.StoreID) *member {
	i := sort.Search(len(a.members), func(i int) bool { return a.members[i].store() >= store })
	if i < len(a.members) && a.members[i].store() == store {
		return a.members[i]
	}
	return nil
}

func (a *activation) memberOfNode(id proto.NodeID) *member {
	for _, m := range a.members {
		if m.node() == id {
			return m
		}
	}
	return nil
}

// rebuildMemberLists sorts the members, and rebuilds infos, nodeOfStore and states from them.
func (a *activation) rebuildMemberLists() {
	a.needsPlan = true
	slices.SortFunc(a.members, func(x, y *member) int {
		return cmp.Compare(x.store(), y.store())
	})
	a.infos, a.nodeOfStore = nil, nil
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue
		}
		a.infos = append(a.infos, m.rec.GetNode())
		a.nodeOfStore = append(a.nodeOfStore, uint64(m.store()), uint64(m.node()))
	}
	a.rebuildMemberStates()
}

func (a *activation) rebuildMemberStates() {
	a.states = make([]*internalpb.MemberState, len(a.members))
	for i, m := range a.members {
		a.states[i] = &internalpb.MemberState{NodeId: uint64(m.node()), Issue: m.rec.GetIssue(),
			Generation: m.generation, Boot: m.bootID, Removed: m.rec.GetRemoved()}
	}
}

// firstHeartbeatGraceFactor is how long, as a multiple of UnreachableAfter, a new activation waits for a store's first
// heartbeat. After that the store counts as down when deciding whether a range has lost its quorum.
const firstHeartbeatGraceFactor = 2

// updateStates updates the state of all stores (I4) and returns the members with a new state.
func (a *activation) updateStates(now int64, cfg *Config) []*member {
	var changed []*member
	for _, m := range a.members {
		state, silentMs := schedule.Live, now-m.lastHeartbeatMs
		switch {
		case m.rec.GetRemoved() || silentMs > m.lostAfter(cfg).Milliseconds():
			state = schedule.Lost
		case !m.heard || silentMs > m.unreachableAfter(cfg).Milliseconds():
			state = schedule.Unreachable
		}
		awaited := !m.heard &&
			silentMs <= firstHeartbeatGraceFactor*cfg.UnreachableAfter.Milliseconds()
		if awaited != m.awaited {
			m.awaited, a.needsPlan = awaited, true
		}
		if state != m.state {
			m.state = state
			changed = append(changed, m)
		}
	}
	if len(changed) > 0 {
		a.needsPlan = true
	}
	return changed
}

// discountPause is called after the driver was paused for pauseMs. It moves each member's last heartbeat forward by
// that time, so that the pause does not count as silence.
func (a *activation) discountPause(now, pauseMs int64) {
	for _, m := range a.members {
		m.lastHeartbeatMs = min(m.lastHeartbeatMs+pauseMs, now)
	}
}

// plan runs the planner and updates the health of the ranges.
func (a *activation) plan(cfg *Config) []schedule.Event {
	c := a.plannerInput(cfg.LocalityLevels)
	c.Consecutive = a.ranges.nextWindow()
	c.Neighbours, c.LearnersMerge = a.neighbours(cfg, c.Consecutive), a.gates().Open(version.Branches)
	events := a.planner.Tick(c)
	a.health = a.healthOf(a.planner.Health(len(a.ranges.ordered)))
	return events
}

// plannerInput returns the cluster as the planner needs it. levels is Config.LocalityLevels.
func (a *activation) plannerInput(levels []string) *schedule.Cluster {
	c := &schedule.Cluster{Ranges: a.ranges.ordered, Policies: a.policies.sorted, Stores: make([]schedule.Store, 0, len(a.members))}
	for _, m := range a.members {
		if m.rec.GetRemoved() {
			continue // its store holds no replica
		}
		labels := m.rec.GetNode().GetLocality()
		s := schedule.Store{
			ID: m.store(), State: m.state, Awaited: m.awaited, Draining: m.shouldDrain() || m.slow, Slow: m.slow && !m.shouldDrain(),
			CapacityBytes: m.capacity, AvailableBytes: m.available,
			Labels: labels, Pool: a.policies.poolOf(labels), Leaving: m.rec.GetLeaving(),
		}
		for _, level := range levels {
			s.Locality = append(s.Locality, labels[level])
		}
		c.Stores = append(c.Stores, s)
	}
	return c
}

// forgetMerged schedules the deletion of the records of the ranges that rangeMap.put has found to be merged.
func (a *activation) forgetMerged() {
	for _, r := range a.ranges.merged {
		a.dirtyRanges[r.ID()] = nil
		if m := a.member(r.Leader); m != nil {
			delete(m.ledRanges, r.ID())
		}
	}
	a.ranges.merged = nil
}

// applyReport stores a leader's report of a range (I2). It returns the range, or nil if the report is stale or
// incomplete.
func (a *activation) applyReport(from *member, report *internalpb.RangeHeartbeat) *schedule.Range {
	desc := report.GetDesc()
	if desc.GetRangeId() == 0 || desc.GetEpoch() == nil {
		return nil
	}
	known := a.ranges.byID[proto.RangeID(desc.GetRangeId())]
	if known != nil && report.GetTerm() < known.Term {
		return nil
	}
	newBounds := known == nil || known.Desc.GetEpoch().GetVersion() != desc.GetEpoch().GetVersion()
	r, changed, ok := a.ranges.put(desc)
	if !ok {
		return nil
	}
	if newBounds {
		a.splitMs = from.lastHeartbeatMs
	}
	if changed {
		a.dirtyRanges[r.ID()] = desc
		a.forgetMerged()
	}
	if changed || !r.Reported || r.Leader != from.store() || r.Merging != report.GetMerging() {
		a.needsPlan = true
	}
	if r.Leader != from.store() {
		if old := a.member(r.Leader); old != nil {
			delete(old.ledRanges, r.ID())
		}
	}
	r.Merging = report.GetMerging()
	r.Reported, r.Leader, r.Term = true, from.store(), report.GetTerm()
	r.Applied, r.Bytes, r.Progress = report.GetApplied(), report.GetBytes(), report.GetProgress()
	return r
}
