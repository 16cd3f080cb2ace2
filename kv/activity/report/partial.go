package report

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/vipkv/vipkv/kv/tenant/usage"
	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/version"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// While one range is down, the cluster's rows vouch for no tenant. The leader of the system range then records which tenants the
// outage concerns, so that the others count as idle.

const (
	// spansMax bounds a partialOutage. Its last span also covers the tenants between all further ones.
	spansMax = 256
	// lookTimeout bounds a call of Config.TenantsDown.
	lookTimeout = time.Second
)

// partialOutage is a run of slots within one day, in which all tenants' ranges worked, except for those in Down.
type partialOutage struct {
	First int64               `json:"first"`
	Last  int64               `json:"last"`
	Down  [][2]proto.TenantID `json:"down"` // the first and the last id of each span
}

// partialOutages has those that a process may still extend or has yet to write, the oldest first.
type partialOutages struct {
	sync.Mutex
	list        []partialOutage
	writtenUpTo int64 // a slot
}

const partialFolder = "report/partial/"

func partialPrefix(slot int64) string { return fmt.Sprintf("%s%010d/", partialFolder, slot) }

// lookAtOutage records a slot in which this node has not seen all ranges working. If it cannot tell, the slot has no data.
func (r *Recorder) lookAtOutage(ctx context.Context, slot int64) {
	if !r.cfg.LeadsSystemRange() || !r.cfg.ClusterVersion.Open(version.Guarantees) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	down, err := r.cfg.TenantsDown(ctx)
	if err != nil || len(down) > 0 && down[0][0] == proto.SystemTenant { // every tenant needs the system range
		return
	}
	if len(down) > spansMax {
		down[spansMax-1][1] = down[len(down)-1][1]
		down = slices.Clone(down[:spansMax])
	}
	p := &r.partial
	p.Lock()
	defer p.Unlock()
	switch n := len(p.list); {
	case n > 0 && p.list[n-1].Last >= slot:
	case n > 0 && p.list[n-1].Last == slot-1 && slot%slotsPerDay != 0 && slices.Equal(p.list[n-1].Down, down):
		p.list[n-1].Last = slot
	default:
		p.list = append(p.list[max(0, n+1-backlogMax):], partialOutage{slot, slot, down})
	}
}

func (p *partialOutages) unwritten() []partialOutage {
	p.Lock()
	defer p.Unlock()
	return slices.DeleteFunc(slices.Clone(p.list), func(o partialOutage) bool { return o.Last <= p.writtenUpTo })
}

func (r *Recorder) partialWrite(o partialOutage) *vipkvpb.Mutation {
	value, _ := json.Marshal(o) // numbers always encode
	return &vipkvpb.Mutation{Key: []byte(partialPrefix(o.First) + r.cfg.Process), Value: value, TtlMs: (keptDays + 1) * dayMs}
}

func (r *Recorder) writePartial(ctx context.Context, outages []partialOutage) error {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	for _, o := range outages {
		if err := r.cfg.Store.Write(ctx, r.partialWrite(o)); err != nil {
			return err
		}
		r.partial.Lock()
		r.partial.writtenUpTo = o.Last
		r.partial.list = slices.DeleteFunc(r.partial.list, func(other partialOutage) bool { return other.Last < o.First })
		r.partial.Unlock()
	}
	return nil
}

// addSpared marks the slots of the partial outages that concerned none of the tenants as available. cluster has verdicts by day.
func addSpared(ctx context.Context, store usage.Store, p period, tenants []proto.TenantID, cluster map[int64]*verdicts) error {
	concerns := func(span [2]proto.TenantID) bool {
		return slices.ContainsFunc(tenants, func(t proto.TenantID) bool { return span[0] <= t && t <= span[1] })
	}
	return scanItems(ctx, store, partialPrefix(p.fromMs/dayMs*slotsPerDay), partialPrefix(p.toMs/slotMs+1), func(item *vipkvpb.Item) error {
		var o partialOutage
		if json.Unmarshal(item.Value, &o) != nil || o.First < 0 || o.First/slotsPerDay != o.Last/slotsPerDay {
			return fmt.Errorf("the row %q of a report is malformed", item.Key)
		}
		if slices.ContainsFunc(o.Down, concerns) {
			return nil
		}
		day := o.First / slotsPerDay
		if cluster[day] == nil {
			cluster[day] = &verdicts{}
		}
		for i := range o.Last - o.First + 1 {
			cluster[day].set(o.First+i, available)
		}
		return nil
	})
}
