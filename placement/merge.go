package placement

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/settings"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

const (
	// busyTenantFactor multiplies Merges.After for the border of a tenant that was split off because it was busy.
	busyTenantFactor = 6
	// mergeRequestMs is how long the driver remembers a call of MergeRange, and mergeRequestsMax how many.
	mergeRequestMs   = 10_000
	mergeRequestsMax = 1000
	// tenantsAgeMs is the age at which the driver reads Tenants again, if merges need them.
	tenantsAgeMs = 10_000
)

// Merges configures the merges that the driver begins by itself.
type Merges struct {
	// Switch turns them on or off. With settings.Auto, they are on if the cluster has recorded the reasons of all its
	// splits, that is, if it was created at version.Merges or later.
	Switch settings.Switch
	// After is how long two neighbours must have been cold.
	After time.Duration
	// SplitBytes is the size at which ranges split. Two neighbours merge if they have less than half of it together.
	// 0: the driver begins no merges by itself, and an administrator may merge ranges of any size.
	SplitBytes uint64
}

// Tenants has the facts about tenants that decide whether a border between two ranges must stay.
type Tenants struct {
	// HeldIn returns a tenant whose barriers or holds keep a span from becoming one range, or 0.
	HeldIn  func(start, end []byte) proto.TenantID
	Deleted func(proto.TenantID) bool // see tenant.Deleted
}

// merges is an activation's state for merges.
type merges struct {
	requests map[proto.RangeID]mergeRequest // by the left-hand range

	tenants      *Tenants // nil until they were read
	tenantsMs    int64    // when they were read
	needsTenants bool     // since then, two neighbours were small enough to merge
}

// mergeRequest is an administrator's request to merge a range with its right-hand neighbour.
type mergeRequest struct {
	right   proto.RangeID
	untilMs int64
}

// SetMerges changes Config.Merges.
func (d *Driver) SetMerges(m Merges) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cfg.Merges = m
}

// mergesByItself reports whether the driver looks for ranges to merge.
func (a *activation) mergesByItself(m Merges) bool {
	if m.SplitBytes == 0 || version.Of(a.version.GetVersion()) < version.Merges {
		return false
	}
	since := a.version.GetSince()
	recorded := len(since) > 0 && since[0].Timestamp == uint64(BootstrapTime) &&
		version.Of(since[0].Version) >= version.Merges
	return m.Switch == settings.On || m.Switch == settings.Auto && recorded
}

// neighbours returns the ranges that the planner should merge: first those that an administrator has named, then those
// of the window that are small enough.
func (a *activation) neighbours(cfg *Config, window []*schedule.Range) (pairs []schedule.Neighbours) {
	m, now := &a.merges, cfg.NowMs()
	maps.DeleteFunc(m.requests, func(_ proto.RangeID, r mergeRequest) bool { return r.untilMs < now })
	for _, id := range slices.Sorted(maps.Keys(m.requests)) {
		left := a.ranges.byID[id]
		if right := a.ranges.after(left); right != nil && right.ID() == m.requests[id].right {
			pairs = append(pairs, schedule.Neighbours{Left: left, Right: right})
		}
	}
	if !a.mergesByItself(cfg.Merges) {
		return pairs
	}
	var left *schedule.Range
	for _, right := range window {
		if cold := a.coldTicksToMerge(left, right, cfg); cold > 0 {
			pairs = append(pairs, schedule.Neighbours{Left: left, Right: right, ColdTicks: cold})
		}
		left = right
	}
	return pairs
}

// coldTicksToMerge returns for how long two ranges must have been cold to merge, or 0 if they must stay apart. left may
// be nil.
func (a *activation) coldTicksToMerge(left, right *schedule.Range, cfg *Config) uint64 {
	if left == nil || left.ID() == proto.SystemRange || !left.Reported || !right.Reported ||
		left.Bytes+right.Bytes >= cfg.Merges.SplitBytes/2 || !bytes.Equal(left.Desc.GetEnd(), right.Desc.GetStart()) {
		return 0
	}
	a.merges.needsTenants = true
	t, ticks := a.merges.tenants, max(1, uint64(cfg.Merges.After/cfg.Tick))
	switch border := right.Desc.GetBorder(); {
	case t == nil || t.heldIn(left.Desc.GetStart(), right.Desc.GetEnd()) != 0:
		return 0
	case border == internalpb.Border_BORDER_AUTOMATIC || t.Deleted(keys.TenantOf(right.Desc.GetStart())):
		return ticks
	case border == internalpb.Border_BORDER_BUSY_TENANT:
		return busyTenantFactor * ticks
	}
	return 0
}

// heldIn is HeldIn, but t may be nil.
func (t *Tenants) heldIn(start, end []byte) proto.TenantID {
	if t == nil {
		return 0
	}
	return t.HeldIn(start, end)
}

// tenantsLoop keeps merges.tenants fresh while merges need them, until ctx ends.
func (d *Driver) tenantsLoop(ctx context.Context) {
	for d.cfg.Tenants != nil && d.cfg.Wait.Sleep(ctx, time.Second) == nil {
		d.refreshTenants(ctx)
	}
}

func (d *Driver) refreshTenants(ctx context.Context) {
	d.mu.Lock()
	a := d.mu.act
	due := a != nil && a.merges.needsTenants &&
		(a.merges.tenants == nil || d.cfg.NowMs()-a.merges.tenantsMs >= tenantsAgeMs)
	d.mu.Unlock()
	if !due {
		return
	}
	ctx, cancel := d.cfg.Wait.WithTimeout(ctx, d.cfg.SaveTimeout)
	defer cancel()
	t, err := d.cfg.Tenants(ctx)
	if err != nil {
		d.cfg.Logger.Info("merges wait, because the tenants cannot be read", "err", err)
		t = nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	a.merges.tenants, a.merges.tenantsMs, a.merges.needsTenants = t, d.cfg.NowMs(), false
}

// MergeRange has the planner merge a range with its right-hand neighbour, whatever their load and the reason for their
// border. It returns at once, with the state of the merge. The caller repeats the call until the ranges have merged.
//
// It fails with NotLeader if the driver is not active, with NotFound if the range is unknown, and with
// FailedPrecondition if the ranges must stay apart.
func (d *Driver) MergeRange(req *vipkvpb.MergeRangeRequest) (*vipkvpb.MergeRangeResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.mu.act
	if a == nil {
		return nil, notLeader()
	}
	if err := version.Fixed(version.Of(a.version.GetVersion())).Require(version.Merges, "a merge of ranges"); err != nil {
		return nil, err
	}
	id, rightID := proto.RangeID(req.GetRangeId()), proto.RangeID(req.GetRightRangeId())
	resp := &vipkvpb.MergeRangeResponse{RightRangeId: uint64(rightID)}
	left := a.ranges.byID[id]
	right := a.ranges.after(left)
	switch {
	case rightID != 0 && a.ranges.byID[rightID] == nil && a.ranges.allReported():
		delete(a.merges.requests, id)
		resp.Merged = true
		return resp, nil
	case left == nil:
		return nil, status.Errorf(codes.NotFound, "there is no range %d", id)
	case id == proto.SystemRange:
		return nil, status.Error(codes.FailedPrecondition, "the system range never merges")
	case rightID != 0 && a.ranges.byID[rightID] == nil:
		resp.Note = "not all ranges have reported to the placement driver"
		return resp, nil
	case len(left.Desc.GetEnd()) == 0:
		return nil, status.Errorf(codes.FailedPrecondition, "range %d is the last one: name the range before it", id)
	case right == nil || !left.Reported || !right.Reported:
		resp.Note = "the ranges have not reported to the placement driver yet"
		return resp, nil
	}
	if why := a.whyApart(left, right, rightID, &d.cfg); why != "" {
		delete(a.merges.requests, id)
		return nil, status.Errorf(codes.FailedPrecondition, "ranges %d and %d cannot merge: %s",
			id, cmp.Or(rightID, right.ID()), why)
	}
	a.merges.requests[id] = mergeRequest{right.ID(), d.cfg.NowMs() + mergeRequestMs}
	a.merges.needsTenants, a.needsPlan = true, true
	resp.RightRangeId, resp.Note = uint64(right.ID()), cmp.Or(a.planner.Note(right.ID()), a.planner.Note(id))
	return resp, nil
}

// whyApart returns why an administrator may not merge two neighbours, or "". want is the right-hand range that the
// administrator expects, or 0.
func (a *activation) whyApart(left, right *schedule.Range, want proto.RangeID, cfg *Config) string {
	start, end := left.Desc.GetStart(), right.Desc.GetEnd()
	_, onePolicy := a.planner.PolicyOf(start, end)
	_, known := a.merges.requests[left.ID()]
	switch limit, held := cfg.Merges.SplitBytes, a.merges.tenants.heldIn(start, end); {
	case want != 0 && want != right.ID():
		return "they are not neighbours"
	case limit > 0 && left.Bytes+right.Bytes > limit:
		return "together they are larger than split-bytes, and would split again"
	case !onePolicy:
		return "a tenant with a placement of its own begins or ends between them"
	case held != 0:
		return fmt.Sprintf("tenant %d has a barrier or hold, and needs ranges of its own until it is released", held)
	case !known && len(a.merges.requests) >= mergeRequestsMax:
		return "too many other merges were asked for"
	}
	return ""
}
