package member

import (
	"bytes"
	"context"
	"math"
	"time"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// AllRangesWork reports whether the placement driver has just said that every range has a leader and a quorum.
func (m *Member) AllRangesWork() bool {
	silence, _ := m.reporter.sinceLastAnswer()
	h, ok := m.reporter.clusterHealth()
	return ok && silence < 2*m.cfg.HeartbeatInterval+2*time.Second && h.WithoutLeader == 0 && h.WithoutQuorum == 0
}

// TenantsDown returns the ids of the tenants that have keys without a leader on a live node, as the first and last of ascending
// spans. It asks the placement driver for all ranges.
func (m *Member) TenantsDown(ctx context.Context) (spans [][2]proto.TenantID, err error) {
	view, err := m.client.View(ctx)
	if err != nil {
		return nil, err
	}
	live := map[uint64]bool{}
	for _, s := range view.Stores {
		live[s.Store.GetStoreId()] = s.State == vipkvpb.NodeState_NODE_STATE_LIVE
	}
	from := keys.TenantPrefix(proto.SystemTenant) // the end of the last range that works
	add := func(last proto.TenantID) {
		if n, first := len(spans), keys.TenantOf(from); n > 0 && first-spans[n-1][1] <= 1 {
			spans[n-1][1] = last
		} else {
			spans = append(spans, [2]proto.TenantID{first, last})
		}
	}
	for _, r := range view.Ranges {
		if !live[r.LeaderStore] {
			continue
		}
		desc := r.Range.GetDesc()
		if start := desc.GetStart(); bytes.Compare(from, start) < 0 {
			last := keys.TenantOf(start)
			if len(start) <= keys.TenantLength { // the range has the tenant's first key
				last--
			}
			add(last)
		}
		if from = desc.GetEnd(); len(from) == 0 {
			return spans, nil
		}
	}
	add(math.MaxUint32)
	return spans, nil
}
