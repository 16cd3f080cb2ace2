package client

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func TestStreamRoutes(t *testing.T) {
	for name, want := range map[string]string{
		"":       "s\x00\x01z",
		"a":      "sa\x00\x01z",
		"a\x00b": "sa\x00\xFFb\x00\x01z",
		"a\x00":  "sa\x00\xFF\x00\x01z",
	} {
		if got := streamRoutingKey(name); string(got) != want {
			t.Errorf("%q: got %q", name, got)
		}
	}
}

func TestOldRoutesAreNotRefreshedAllTheTime(t *testing.T) {
	c, learned := newRouteCache(), time.Unix(1, 0)
	old, refreshes := &route{leader: "a", learnedAt: learned, settled: true}, 0
	for after := time.Duration(0); after < routeTTL+time.Second; after += time.Millisecond {
		now := learned.Add(after)
		if c.needsLocate(old, now) {
			refreshes++
		}
		if !c.needsLocate(nil, now) || !c.needsLocate(&route{learnedAt: now}, now) {
			t.Fatal("a call without a known leader does not ask for routes")
		}
	}
	if want := int(time.Second / refreshInterval); refreshes != want {
		t.Errorf("%d refreshes, want %d", refreshes, want)
	}
}

// After any answers in any order, routes are sorted and do not overlap, and find returns the newest.
func TestRouteCacheHoldsNoOverlaps(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := newRouteCache()
		newest := make(map[uint64]uint64)
		bound := rapid.SliceOfN(rapid.ByteRange(0, 3), 0, 2)
		for range rapid.IntRange(1, 30).Draw(rt, "updates") {
			pb := &vipkvpb.RangeRoute{
				RangeId:        rapid.Uint64Range(1, 4).Draw(rt, "id"),
				EpochVersion:   rapid.Uint64Range(1, 4).Draw(rt, "version"),
				Start:          bound.Draw(rt, "start"),
				End:            bound.Draw(rt, "end"),
				LeaderEndpoint: fmt.Sprint(rapid.IntRange(0, 3).Draw(rt, "leader")),
			}
			had := c.find(pb.Start)
			c.update([]*vipkvpb.RangeRoute{pb}, time.Time{})
			for i, r := range c.mu.routes {
				if i > 0 && (bytes.Compare(c.mu.routes[i-1].start, r.start) >= 0 || c.mu.routes[i-1].overlaps(r)) {
					rt.Fatalf("routes %d and %d overlap", i-1, i)
				}
			}
			if len(pb.End) > 0 && bytes.Compare(pb.Start, pb.End) >= 0 {
				continue
			}
			got := c.find(pb.Start)
			older := had != nil && had.rangeID == pb.RangeId && had.version > pb.EpochVersion
			switch {
			case older && got != had:
				rt.Fatal("an older route took the place of a newer one")
			case !older && newest[pb.RangeId] <= pb.EpochVersion && (got == nil || got.rangeID != pb.RangeId):
				rt.Fatal("a new route is not found")
			}
			newest[pb.RangeId] = max(newest[pb.RangeId], pb.EpochVersion)
		}
		c.dropLeader("1")
		for _, r := range c.mu.routes {
			if r.leader == "1" {
				rt.Fatal("the leader was not dropped")
			}
		}
	})
}

func TestBusyClientRefreshesYoungRoutes(t *testing.T) {
	c, now := newRouteCache(), time.Unix(1000, 0)
	r := &route{leader: "a", learnedAt: now}
	refreshes := func(calls int) (n int) {
		for range calls {
			if c.needsLocate(r, now) {
				n++
			}
		}
		return n
	}
	if few, many := refreshes(refreshAfterCalls-1), refreshes(3*refreshAfterCalls); few != 0 || many != 1 {
		t.Errorf("%d refreshes after few calls and %d after many at one moment, want 0 and 1", few, many)
	}
	now = now.Add(refreshInterval)
	if n := refreshes(1); n != 1 {
		t.Errorf("%d refreshes after the interval, want 1", n)
	}
}

func TestNewLeaderIsCheckedSoon(t *testing.T) {
	c, now := newRouteCache(), time.Unix(1000, 0)
	for i, step := range []struct {
		leader string
		want   int
	}{{"a", 1}, {"b", 1}, {"b", 0}, {"b", 0}, {"a", 1}} {
		c.update([]*vipkvpb.RangeRoute{{RangeId: 2, LeaderEndpoint: step.leader}}, now)
		now = now.Add(settleTime)
		refreshes := 0
		for range 10 * settleCalls {
			if c.needsLocate(c.find(nil), now) {
				refreshes++
			}
		}
		if refreshes != step.want {
			t.Errorf("%d refreshes after answer %d, want %d", refreshes, i+1, step.want)
		}
	}
}
