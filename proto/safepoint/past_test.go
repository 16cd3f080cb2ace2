package safepoint_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/safepoint"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

const tenants = 40

func drawPoints(t *rapid.T) (p safepoint.Points) {
	for _, tenant := range rapid.SliceOfN(rapid.IntRange(1, 6), 1, 25).Draw(t, "steps") {
		first := proto.TenantID(0)
		if len(p) > 0 {
			first = p[len(p)-1].First + proto.TenantID(tenant)/3 + 1
		}
		p = p.Append(first, proto.Timestamp(rapid.IntRange(1, 9).Draw(t, "at")))
	}
	return p
}

func advance(past *internalpb.Past, d *internalpb.Descriptor, wanted safepoint.Points) *internalpb.Past {
	return safepoint.Join(safepoint.Advance(safepoint.Parts(past, d), wanted), d, 0)
}

func TestAdvanceNeitherRecedesNorPassesWhatIsWanted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, past := &internalpb.Descriptor{}, (*internalpb.Past)(nil)
		for range 4 {
			wanted := drawPoints(t)
			after := advance(past, d, wanted)
			exact := len(past.GetTenants())+len(wanted) <= safepoint.PartsMax
			for id := range proto.TenantID(tenants) {
				was, is := safepoint.Of(past, id), safepoint.Of(after, id)
				if limit := max(was, wanted.Of(id)); is < was || is > limit || exact && is != limit || uint64(is) > after.SafePoint {
					t.Fatalf("tenant %d went from %d to %d, and wanted %d", id, was, is, wanted.Of(id))
				}
			}
			if len(after.Tenants) > safepoint.PartsMax || safepoint.Recedes(past, after, d) {
				t.Fatalf("%v became %v", past, after)
			}
			past = after
		}
	})
}

func TestMergeChangesOnlyTheTenantOnBothSides(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		border := proto.TenantID(rapid.IntRange(1, tenants-1).Draw(t, "border"))
		shared, key := rapid.Bool().Draw(t, "shared"), keys.TenantPrefix(border)
		if shared {
			key = keys.Plain(border, []byte("m"))
		}
		left := &internalpb.RangeState{Desc: &internalpb.Descriptor{End: key}}
		m := &internalpb.Merge{Right: &internalpb.Descriptor{Start: key}, ByTenant: true, SafePointMax: 5}
		left.Past = advance(nil, left.Desc, drawPoints(t))
		right := advance(nil, m.Right, drawPoints(t))
		merged, ok := safepoint.Merge(left, m, right)
		own, other := safepoint.Of(left.Past, border), safepoint.Of(right, border)
		if wantAbort := shared && own != other && max(own, other) > 5; wantAbort == ok {
			t.Fatalf("ok is %v for %d and %d", ok, own, other)
		}
		for id := proto.TenantID(0); ok && id < tenants; id++ {
			want := safepoint.Of(right, id)
			if id < border {
				want = safepoint.Of(left.Past, id)
			} else if id == border && shared {
				want = max(own, other)
			}
			if got := safepoint.Of(merged, id); got != want {
				t.Fatalf("tenant %d has %d, want %d", id, got, want)
			}
		}
	})
}

func TestRecedesSeesOneTenantOfTheRange(t *testing.T) {
	whole, right := &internalpb.Descriptor{}, &internalpb.Descriptor{Start: keys.TenantPrefix(8)}
	before := &internalpb.Past{SafePoint: 5}
	after := advance(nil, whole, safepoint.Uniform(9).Append(7, 4).Append(8, 9))
	if !safepoint.Recedes(before, after, whole) || safepoint.Recedes(before, after, right) {
		t.Errorf("from %v to %v", before, after)
	}
}
