package placement

import (
	"slices"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// ScatterRange carries out schedule.Planner.Scatter. It fails with NotLeader or NotFound.
func (d *Driver) ScatterRange(id uint64) (unfinished bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, err := d.rangeLocked(id)
	if err != nil {
		return false, err
	}
	unfinished = d.mu.act.planner.Scatter(r)
	d.mu.act.needsPlan = d.mu.act.needsPlan || unfinished
	return unfinished, nil
}

// loadAwaits reports whether a load waits for the moves of a range that a store leads, or may lead next.
func (a *activation) loadAwaits(store proto.StoreID) bool {
	onStore := func(rep *internalpb.Replica) bool { return proto.StoreID(rep.GetStoreId()) == store }
	return slices.ContainsFunc(a.planner.Scattering(), func(id proto.RangeID) bool {
		r := a.ranges.byID[id]
		return r != nil && slices.ContainsFunc(r.Desc.GetReplicas(), onStore)
	})
}
