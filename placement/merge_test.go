package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/vipkv/vipkv/placement/schedule"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	"github.com/vipkv/vipkv/proto/settings"
	"github.com/vipkv/vipkv/proto/version"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// The map forgets a range once another holds its first key, even if it never sees the merged range itself.
func TestRangeMapForgetsMergedRanges(t *testing.T) {
	left, right := desc(2, 2, 1, "a", "m", 1), desc(3, 2, 1, "m", "z", 1)
	for name, later := range map[string][]*internalpb.Descriptor{
		"the merged range":      {desc(2, 4, 1, "a", "z", 1)},
		"split again before it": {desc(2, 5, 1, "a", "f", 1), desc(4, 5, 1, "f", "z", 1)},
		"split again at it":     {desc(2, 5, 1, "a", "m", 1), desc(4, 5, 1, "m", "z", 1)},
		"displaced first":       {desc(4, 5, 1, "t", "z", 1), desc(2, 5, 1, "a", "t", 1)},
	} {
		a := &activation{ranges: newRangeMap(), dirtyRanges: map[proto.RangeID]*internalpb.Descriptor{}}
		a.ranges.put(left)
		a.ranges.put(right)
		orphans := []*internalpb.OrphanReplica{{RangeId: 3, ReplicaId: 1, Start: right.Start, Version: 2},
			{RangeId: 9, ReplicaId: 1, Start: []byte("g"), Version: 6}, {RangeId: 8, ReplicaId: 1, Start: []byte("g")}}
		for _, d := range later {
			if gone := a.removedOrphans(orphans); len(gone) > 0 {
				t.Errorf("%s: without proof, %v are gone", name, gone)
			}
			a.ranges.put(d)
		}
		a.forgetMerged()
		_, _, accepted := a.ranges.put(right)
		record, dirty := a.dirtyRanges[3]
		if accepted || a.ranges.byID[3] != nil || len(a.ranges.ordered) != len(later) || !dirty || record != nil {
			t.Errorf("%s: range 3 is still known, or its record stays", name)
		}
		if gone := a.removedOrphans(orphans); len(gone) != 1 || gone[0].RangeId != 3 || !gone[0].Merged {
			t.Errorf("%s: %v are gone; want range 3", name, gone)
		}
	}
}

func TestWhichBordersStay(t *testing.T) {
	const ticks = 300
	const held, deleted, plain proto.TenantID = 5, 7, 9
	cfg := DefaultConfig()
	cfg.Merges = Merges{After: time.Minute, SplitBytes: 100}
	a := &activation{}
	heldIn := func(start, end []byte) proto.TenantID {
		if len(safepoint.Uniform(2).Append(held, 1).Append(held+1, 2).In(start, end)) > 1 {
			return held
		}
		return 0
	}
	a.merges.tenants = &Tenants{HeldIn: heldIn, Deleted: func(t proto.TenantID) bool { return t == deleted }}
	in := func(t proto.TenantID, key string) []byte { return keys.Plain(t, []byte(key)) }
	for _, c := range []struct {
		start, at, end []byte
		border         internalpb.Border
		bytes, want    uint64
	}{
		{in(plain, "a"), in(plain, "m"), nil, internalpb.Border_BORDER_AUTOMATIC, 24, ticks},
		{in(plain, "a"), in(plain, "m"), nil, internalpb.Border_BORDER_AUTOMATIC, 25, 0},
		{in(plain, "a"), in(plain, "m"), nil, internalpb.Border_BORDER_MANUAL, 0, 0},
		{in(plain, "a"), keys.TenantPrefix(plain + 1), nil, internalpb.Border_BORDER_BUSY_TENANT, 0, busyTenantFactor * ticks},
		{in(deleted, "a"), in(deleted, "m"), nil, internalpb.Border_BORDER_MANUAL, 0, ticks},
		{in(held, "a"), in(held, "m"), keys.TenantPrefix(held + 1), internalpb.Border_BORDER_AUTOMATIC, 0, ticks},
		{in(held, "a"), keys.TenantPrefix(held + 1), nil, internalpb.Border_BORDER_AUTOMATIC, 0, 0},
		{in(held-1, "a"), keys.TenantPrefix(held), in(held, "m"), internalpb.Border_BORDER_AUTOMATIC, 0, 0},
	} {
		left := &schedule.Range{Reported: true, Bytes: c.bytes,
			Desc: &internalpb.Descriptor{RangeId: 2, Start: c.start, End: c.at}}
		right := &schedule.Range{Reported: true, Bytes: c.bytes,
			Desc: &internalpb.Descriptor{RangeId: 3, Start: c.at, End: c.end, Border: c.border}}
		if got := a.coldTicksToMerge(left, right, &cfg); got != c.want {
			t.Errorf("%+v: %d ticks", c, got)
		}
	}
}

// The release has recorded no reasons, so its manual splits would merge.
func TestMergesAreOffInAnUpgradedCluster(t *testing.T) {
	newest := uint32(version.Newest)
	records := map[string]*internalpb.VersionRecord{
		"new":      FirstVersionRecord(&internalpb.NodeInfo{NewestVersion: newest}),
		"upgraded": {Version: newest, Since: []*internalpb.VersionSince{{Version: newest, Timestamp: 1 << 50}}},
		"old":      {},
	}
	for name, want := range map[string]string{
		"new": "[true false true]", "upgraded": "[false false true]", "old": "[false false false]",
	} {
		var got []bool
		for _, s := range []settings.Switch{settings.Auto, settings.Off, settings.On} {
			got = append(got, (&activation{version: records[name]}).mergesByItself(Merges{Switch: s, SplitBytes: 1}))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s cluster with auto, off and on: %v, want %s", name, got, want)
		}
	}
}
