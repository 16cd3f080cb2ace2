package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// rangeTenantsMax is how many of a range's tenants its page links to.
const rangeTenantsMax = 12

func (s *source) rangePart(ctx context.Context, q query) []widget {
	id := q.number("range")
	var r *vipkvpb.RangeInfo
	var err error
	var h health
	var tenants tenantList
	var top *vipkvpb.TopRangesResponse // without it, the load is unknown
	var events widget
	wait.All(wait.Real{}, func() { h = s.health(ctx) }, func() { tenants, _ = s.tenants(ctx) }, func() { top, _ = s.topRanges(ctx) },
		func() {
			r, err = fetch(ctx, &s.cache, fmt.Sprint("range ", id), every(figuresInterval,
				func(ctx context.Context) (*vipkvpb.RangeInfo, error) { return s.admin.GetRange(ctx, id) }))
		},
		func() {
			events = s.eventsWidget(ctx, "Events", 8, 12, func(e *vipkvpb.ClusterEvent) bool { return e.RangeId == id && id != 0 })
		})
	if r == nil && unanswered(err) { // the last list may have it
		all, _ := s.ranges(ctx)
		if i := slices.IndexFunc(all, func(r *vipkvpb.RangeInfo) bool { return r.Id == id }); i >= 0 {
			r = all[i]
		}
	}
	if r == nil || err != nil && !unanswered(err) {
		events.Width = 0
		return append(missing("State", err, "There is no such range. It may have been merged into its neighbour."), events)
	}
	var load, reads, writes, hot, owners, raft cell
	if reported(r) {
		raft = cell{Text: fmt.Sprint("term ", r.Term), Sub: "applied to " + whole(float64(r.Applied))}
	}
	for _, busy := range top.GetRanges() {
		if l := busy.Load; l.RangeId == id {
			load, hot = number(l.ReadLoad+l.WriteLoad, amount), hotSpot(l, tenants.names)
			reads, writes = rateCell(l.Reads, l.ReadBytes), rateCell(l.Writes, l.WrittenBytes)
		}
	}
	for _, t := range tenants.all {
		if len(owners.Parts) == rangeTenantsMax {
			owners.Sub = "and maybe more"
		} else if hasTenant(r, t.TenantId) {
			owners.Parts = append(owners.Parts, tenantCell(t.TenantId, t.Tenant))
		}
	}
	return []widget{
		{Title: "State", Error: failure(err), Facts: []fact{
			{"State", h.rangeState(r)}, {"Keys", tenants.names.spanCell(r.Start, r.End)}, {"Tenants", owners},
			{"Size", sizeCell(r)}, {"Raft", raft},
			{"Placement driver", prose(r.Note)}, {"Load", load}, {"Reads/s", reads}, {"Writes/s", writes}, {"Hot spot", hot}}},
		{Title: "Replicas", Error: failure(err), Table: h.replicaTable(r)},
		events,
		commandsWidget(4, command{"Show it", fmt.Sprint("vipkv range show ", id)},
			command{"Compare its replicas", fmt.Sprint("vipkv range verify ", id)},
			command{"Let another store lead", fmt.Sprintf("vipkv range transfer %d STORE", id)},
			command{"Move a replica between stores", fmt.Sprintf("vipkv range move %d FROM TO", id)}),
	}
}

// hasTenant reports whether a range's span includes keys of a tenant.
func hasTenant(r *vipkvpb.RangeInfo, tenant uint32) bool {
	_, _, ok := keys.Clip(proto.TenantID(tenant), r.Start, r.End)
	return ok
}

func (h health) replicaTable(r *vipkvpb.RangeInfo) *table {
	t := &table{Columns: []string{"Node", "State", "Role", "Zone", ">Store", ">Log stored to", ">Entries behind"}, Brief: true}
	var newest uint64
	for _, rep := range r.Replicas {
		newest = max(newest, rep.Match)
	}
	for _, rep := range r.Replicas {
		state, role, zone := badge("live", good), proto.Word(rep.Role), cell{}
		switch {
		case h.storeDown(rep.StoreId):
			state = silentBadge(h.nodeOf(rep.StoreId))
		case !h.counted():
			state = badge("unknown", "")
		case !rep.Live:
			state = badge("not heard", warn)
		case rep.StoreId == r.LeaderStore:
			role = "leader"
		}
		if n := h.nodeOf(rep.StoreId); n != nil {
			zone = text(zoneOf(n))
		}
		var match, behind cell
		if rep.Match > 0 { // a new leader knows nothing of a replica that is down
			match, behind = number(float64(rep.Match), whole), number(float64(newest-rep.Match), whole)
		}
		t.add(h.storeCell(rep.StoreId), state, text(role), zone, number(float64(rep.StoreId), whole), match, behind)
	}
	return t
}
