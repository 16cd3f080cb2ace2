package placement

import (
	"context"
	"errors"
	"fmt"
	"time"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/event"
	"github.com/vipkv/vipkv/proto/rpcerr"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// ErrOlderBinary means that an upgrade cannot be finished, because a node does not know the new version.
var ErrOlderBinary = errors.New("the upgrade cannot be finished yet")

// awaitedPause is how long a caller should wait for a new driver to hear from all nodes.
const awaitedPause = 100 * time.Millisecond

// newest returns the newest version that the member's binary knows. A heartbeat is more recent than the record.
func (m *member) newest() version.Version {
	if m.heard {
		return version.Of(m.saved.GetNewest())
	}
	return version.Of(m.rec.GetNode().GetNewestVersion())
}

// upgrade describes the state of the upgrade.
func (a *activation) upgrade() *vipkvpb.Upgrade {
	var nodes []*vipkvpb.NodeVersion
	for _, m := range a.members {
		if !m.rec.GetRemoved() {
			nodes = append(nodes, &vipkvpb.NodeVersion{
				Id: uint64(m.node()), Binary: m.rec.GetNode().GetVersion(), Live: m.state == schedule.Live,
				Newest: uint32(m.newest()), Format: m.saved.GetFormat(), Version: m.saved.GetVersion()})
		}
	}
	return DescribeUpgrade(a.version, nodes)
}

// DescribeUpgrade derives the step of an upgrade, and the nodes that it waits for, from the record and the members.
func DescribeUpgrade(rec *internalpb.VersionRecord, nodes []*vipkvpb.NodeVersion) *vipkvpb.Upgrade {
	u := &vipkvpb.Upgrade{Version: uint32(version.Of(rec.GetVersion())),
		Target: uint32(version.Of(rec.GetTarget())), Nodes: nodes}
	u.Available = u.Target
	for _, n := range nodes {
		u.Available = max(u.Available, n.Newest)
	}
	for _, s := range rec.GetSince() {
		if s.Version == u.Version {
			u.Since = s.Timestamp
		}
	}
	switch {
	case u.Target > u.Version:
		u.Step = vipkvpb.UpgradeStep_UPGRADE_STEP_FORMATS
		u.WaitingFor = nodesBelow(nodes, (*vipkvpb.NodeVersion).GetFormat, u.Target)
	case u.Since == 0 && u.Version > uint32(version.First):
		u.Step = vipkvpb.UpgradeStep_UPGRADE_STEP_ADOPTION
		u.WaitingFor = nodesBelow(nodes, (*vipkvpb.NodeVersion).GetVersion, u.Version)
	case u.Available > u.Version:
		u.Step = vipkvpb.UpgradeStep_UPGRADE_STEP_READY
		if u.WaitingFor = nodesBelow(nodes, (*vipkvpb.NodeVersion).GetNewest, u.Available); u.WaitingFor != nil {
			u.Step = vipkvpb.UpgradeStep_UPGRADE_STEP_BINARIES
		}
	default:
		u.Step = vipkvpb.UpgradeStep_UPGRADE_STEP_NONE
	}
	return u
}

// nodesBelow returns the ids of the nodes whose field is less than want.
func nodesBelow(nodes []*vipkvpb.NodeVersion, field func(*vipkvpb.NodeVersion) uint32, want uint32) (ids []uint64) {
	for _, n := range nodes {
		if field(n) < want {
			ids = append(ids, n.Id)
		}
	}
	return ids
}

// UpgradeStatus returns the state of the upgrade. It fails with NotLeader if the driver is not active.
func (d *Driver) UpgradeStatus() (*vipkvpb.Upgrade, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.act == nil {
		return nil, notLeader()
	}
	return d.mu.act.upgrade(), nil
}

// FinishUpgrade begins to raise the cluster's version to target or, if that is 0, to the newest version that a member
// knows. It returns when the target is saved. Flush takes the remaining steps, under this driver or a later one (I9).
// A target that was saved before changes nothing.
//
// It fails with ErrOlderBinary if a member does not know the target, with Throttled while a new driver waits for first
// heartbeats, and with NotLeader. After an error from State, the upgrade may still begin.
func (d *Driver) FinishUpgrade(ctx context.Context, target version.Version) (*vipkvpb.Upgrade, error) {
	if err := d.acquireSaveToken(ctx); err != nil {
		return nil, err
	}
	defer d.releaseSaveToken()
	d.mu.Lock()
	a, err := d.mu.act, notLeader()
	if a != nil {
		err = a.acceptTarget(target)
	}
	d.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if err := d.advanceUpgrade(ctx, a); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return a.upgrade(), nil
}

// acceptTarget checks that all members know target, and sets a.target.
func (a *activation) acceptTarget(target version.Version) error {
	u := a.upgrade()
	if target == 0 {
		target = version.Version(u.Available)
	}
	if target <= a.target {
		return nil
	}
	for _, m := range a.members {
		if m.awaited && !m.heard && !m.rec.GetRemoved() { // its record may name a binary that was replaced since
			return rpcerr.Throttled(fmt.Sprintf("node %d has not reported to the placement driver yet", m.node()),
				awaitedPause)
		}
	}
	if older := nodesBelow(u.Nodes, (*vipkvpb.NodeVersion).GetNewest, uint32(target)); older != nil {
		return fmt.Errorf("%w: the binaries of the nodes %v do not know version %d: "+
			"start these nodes with the new binary, or remove them", ErrOlderBinary, older, target)
	}
	a.target = target
	return nil
}

// advanceUpgrade saves the next step of the upgrade, if it is due. The caller holds the save token, so no node joins
// meanwhile. Nodes learn of a step only after it was saved. After an error, the next call saves the step again.
func (d *Driver) advanceUpgrade(ctx context.Context, a *activation) error {
	d.mu.Lock()
	if a.target == version.Of(a.version.Version) && upgradeEnded(a.version) {
		d.mu.Unlock()
		return nil
	}
	u, target, rec := a.upgrade(), uint32(a.target), gproto.CloneOf(a.version)
	d.mu.Unlock()
	switch {
	case target > u.Target:
		rec.Target = target
	case len(u.WaitingFor) > 0:
		return nil
	case u.Step == vipkvpb.UpgradeStep_UPGRADE_STEP_FORMATS:
		rec.Version = rec.Target
	default: // the timestamp is taken after the last node has reported the version
		now, err := d.cfg.Timestamp(ctx)
		if err != nil {
			return fmt.Errorf("get the timestamp of version %d: %w", rec.Version, err)
		}
		rec.Since = append(rec.Since, &internalpb.VersionSince{Version: rec.Version, Timestamp: uint64(now)})
	}
	if err := d.saveRecord(ctx, a, versionKey, rec); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a.version = rec
	u = a.upgrade()
	d.cfg.Logger.Info("upgrade advanced", "version", u.Version, "target", u.Target, "step", u.Step.String())
	d.cfg.Events.Emit(event.Event{Kind: event.Upgrade}, "the cluster is at version %d, its target is %d; next step: %s",
		u.Version, u.Target, proto.Word(u.Step))
	return nil
}

// upgradeEnded reports whether all nodes are known to use the version of rec.
func upgradeEnded(rec *internalpb.VersionRecord) bool {
	n := len(rec.Since)
	return version.Of(rec.Version) == version.First || n > 0 && rec.Since[n-1].Version == rec.Version
}

// checkBinary refuses a joining node whose binary does not know the target.
func (a *activation) checkBinary(info *internalpb.NodeInfo) error {
	if newest := version.Of(info.GetNewestVersion()); newest < a.target {
		return rpcerr.Invalid("node.newest_version", fmt.Sprintf("the cluster needs a binary that knows "+
			"version %d, and this one knows only version %d: install the binary of the other nodes", a.target, newest))
	}
	return nil
}

// FirstVersionRecord returns the record with which a cluster starts. first describes its first node.
func FirstVersionRecord(first *internalpb.NodeInfo) *internalpb.VersionRecord {
	v := first.GetNewestVersion()
	if version.Of(v) == version.First {
		return &internalpb.VersionRecord{}
	}
	return &internalpb.VersionRecord{Version: v, Target: v,
		Since: []*internalpb.VersionSince{{Version: v, Timestamp: uint64(BootstrapTime)}}}
}
