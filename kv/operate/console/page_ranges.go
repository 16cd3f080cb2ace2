package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/vipkv/vipkv/proto/keys"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// rangeView joins what the pages say about ranges.
type rangeView struct {
	health
	tenants names
	all     []*vipkvpb.RangeInfo
	listErr error
}

func (s *source) rangeView(ctx context.Context) (v rangeView) {
	wait.All(wait.Real{}, func() { v.health = s.health(ctx) }, func() { v.tenants = s.names(ctx) },
		func() { v.all, v.listErr = s.ranges(ctx) })
	return v
}

// nodeOf returns the node of a store, or nil.
func (h health) nodeOf(store uint64) *vipkvpb.Node {
	for _, n := range h.status.GetNodes() {
		if n.StoreId == store && store != 0 {
			return n
		}
	}
	return nil
}

func (h health) storeCell(store uint64) cell {
	if n := h.nodeOf(store); n != nil {
		return nodeCell(n.Id)
	}
	return text(fmt.Sprint("store ", store))
}

// storeDown reports whether a store's node is silent. A range without a leader reports nothing about its replicas.
func (h health) storeDown(store uint64) bool {
	return h.nodeOf(store) != nil && h.silent(h.nodeOf(store))
}

// rangeState returns a range's health. Its Value is 0 unless the range has a problem, and grows with the problem.
func (h health) rangeState(r *vipkvpb.RangeInfo) cell {
	voters, up, live := 0, 0, 0
	for _, rep := range r.Replicas {
		if rep.Role == vipkvpb.ReplicaRole_REPLICA_ROLE_LEARNER || rep.Role == vipkvpb.ReplicaRole_REPLICA_ROLE_INCOMING {
			continue
		}
		if voters++; !h.storeDown(rep.StoreId) {
			if up++; rep.Live {
				live++
			}
		}
	}
	state, trouble := badge("healthy", good), 0.0
	switch {
	case 2*up <= voters:
		state, trouble = badge("no quorum", bad), 3
	case !h.counted():
		state = badge("unknown", "")
	case r.LeaderStore == 0 || h.storeDown(r.LeaderStore):
		state, trouble = badge("no leader", bad), 2
	case live < voters || voters < min(3, len(h.status.Nodes)):
		state, trouble = badge("under-replicated", warn), 1
	}
	state.Value = &trouble
	return state
}

// replicasCell links to the node of each replica. The leader is marked, and those that are down are red.
func (h health) replicasCell(r *vipkvpb.RangeInfo) (c cell) {
	for _, rep := range r.GetReplicas() {
		part := h.storeCell(rep.StoreId)
		if part.Text = strings.TrimPrefix(part.Text, "node "); h.storeDown(rep.StoreId) {
			part.Tone = bad
		} else if rep.StoreId == r.LeaderStore && h.counted() {
			part.Text, part.Tone = part.Text+" leads", info
		}
		c.Parts = append(c.Parts, part)
	}
	return c
}

// reported reports whether the placement driver has a range's figures. A new driver gets them from the range's leader.
func reported(r *vipkvpb.RangeInfo) bool { return r.Applied > 0 }

func sizeCell(r *vipkvpb.RangeInfo) cell {
	if !reported(r) {
		return cell{}
	}
	return number(float64(r.Bytes), size)
}

func (n names) spanCell(start, end []byte) cell {
	c := keyCell(n.key(start))
	if c.Link, c.Sub = tenantCell(uint32(keys.TenantOf(start)), "").Link, "to the end"; len(end) > 0 {
		c.Sub = "to " + n.key(end)
	}
	return c
}

// widget lists the ranges that match, those with the worst problems first.
func (v rangeView) widget(title, empty string, match func(*vipkvpb.RangeInfo) bool) widget {
	matching := slices.DeleteFunc(slices.Clone(v.all), func(r *vipkvpb.RangeInfo) bool { return !match(r) })
	trouble := make(map[uint64]float64, len(matching))
	for _, r := range matching {
		trouble[r.Id] = *v.rangeState(r).Value
	}
	slices.SortStableFunc(matching, func(a, b *vipkvpb.RangeInfo) int { return cmp.Compare(trouble[b.Id], trouble[a.Id]) })
	t := newTable("Range", "State", "Keys", "Replicas on nodes", ">Size", "Note")
	for _, r := range matching[:min(len(matching), rowsMax)] {
		t.add(rangeCell(r.Id), v.rangeState(r), v.tenants.spanCell(r.Start, r.End), v.replicasCell(r), sizeCell(r), prose(r.Note))
	}
	w := widget{Title: title, Error: failure(v.listErr), Empty: empty, Table: t}
	if len(matching) > rowsMax || len(v.all) >= rangesMax {
		w.Note = fmt.Sprintf("%d of the first %s ranges. vipkv range list shows all.", len(t.Rows), whole(float64(len(v.all))))
	}
	return w
}

func (s *source) rangesPart(ctx context.Context, _ query) []widget {
	var top *vipkvpb.TopRangesResponse
	var err error
	var v rangeView
	wait.All(wait.Real{}, func() { top, err = s.topRanges(ctx) }, func() { v = s.rangeView(ctx) })
	byID := make(map[uint64]*vipkvpb.RangeInfo, len(v.all))
	for _, r := range v.all {
		byID[r.Id] = r
	}
	t, most := newTable("Range", "State", "Keys", "Replicas on nodes", ">Size", ">Load", ">Reads/s", ">Writes/s", "Hot spot"), 0.0
	for _, r := range top.GetRanges() {
		var state, replicas, bytes cell
		l := r.Load
		if info := byID[l.RangeId]; info != nil {
			state, replicas, bytes = v.rangeState(info), v.replicasCell(info), sizeCell(info)
		}
		most = max(most, l.ReadLoad+l.WriteLoad) // the busiest comes first
		t.add(rangeCell(l.RangeId), state, v.tenants.spanCell(r.Start, r.End), replicas, bytes, bar(l.ReadLoad+l.WriteLoad, most, amount),
			rateCell(l.Reads, l.ReadBytes), rateCell(l.Writes, l.WrittenBytes), hotSpot(l, v.tenants))
	}
	widgets := []widget{{Title: "Busiest ranges", Note: "Load counts small puts a second. A get is a fifth of one.",
		Error: failure(err), Empty: "No range is busy.", Table: t}}
	troubled := v.widget("Ranges with problems", "", func(r *vipkvpb.RangeInfo) bool { return *v.rangeState(r).Value > 0 })
	if len(troubled.Table.Rows) > 0 {
		widgets = slices.Insert(widgets, 0, troubled)
	}
	return widgets
}

func (s *source) allRangesPart(ctx context.Context, _ query) []widget {
	return []widget{s.rangeView(ctx).widget("All ranges", "The ranges are not known yet.", func(*vipkvpb.RangeInfo) bool { return true })}
}

func rateCell(calls, bytes float64) cell {
	c := number(calls, amount)
	c.Sub = size(bytes) + "/s"
	return c
}

func hotSpot(l *vipkvpb.RangeLoad, tenants names) cell {
	h := l.HotSpot
	switch {
	case l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_SEQUENTIAL:
		return cell{Text: "keys in their order", Sub: "a split cannot help"}
	case l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_JOINED:
		return cell{Text: "transactions join distant keys", Sub: "a split would slow them"}
	case h == nil:
		return cell{}
	}
	c := keyCell(tenants.of(h.TenantId) + " " + printable(h.Name))
	if c.Sub = percent(h.Share) + " of the load"; h.Stream {
		c.Sub = "a stream with " + c.Sub
	}
	if l.Shape == vipkvpb.LoadShape_LOAD_SHAPE_SINGLE {
		c.Sub += "; a split cannot help"
	}
	return c
}

func (s *source) operatorsPart(ctx context.Context, _ query) []widget {
	operators, err := s.operators(ctx)
	t := newTable("Range", "Change", "Reason", "Step", ">Running for")
	for _, o := range operators {
		t.add(rangeCell(o.RangeId), badge(o.Kind, info), prose(o.Reason), cell{Text: o.Step, Sub: o.Waiting, Style: "prose"},
			cell{Text: age(o.RunningMs), Value: new(float64(o.RunningMs))})
	}
	return []widget{{Title: "Changes in progress", Error: failure(err), Empty: "No replica or leader is moving.", Table: t}}
}
