package console

import (
	"context"
	"fmt"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

func (s *source) topRangesPart(ctx context.Context, _ query) []widget {
	var top *vipkvpb.TopRangesResponse
	var err error
	var tenants names
	wait.All(wait.Real{}, func() { top, err = s.topRanges(ctx) }, func() { tenants = s.names(ctx) })
	t, most := newTable(">Range", "Keys", "Leader", ">Load", ">Reads/s", ">Writes/s", ">Bytes read/s", ">Bytes written/s", "Hot spot"), 0.0
	for _, r := range top.GetRanges() {
		l, span, leader := r.Load, keyCell(tenants.key(r.Start)), badge("none", bad)
		if span.Sub = "to the end"; len(r.End) > 0 {
			span.Sub = "to " + tenants.key(r.End)
		}
		if r.LeaderStore != 0 {
			leader = text(fmt.Sprint("store ", r.LeaderStore))
		}
		most = max(most, l.ReadLoad+l.WriteLoad) // the busiest comes first
		t.add(idCell(l.RangeId), span, leader, bar(l.ReadLoad+l.WriteLoad, most, amount), number(l.Reads, amount),
			number(l.Writes, amount), number(l.ReadBytes, size), number(l.WrittenBytes, size), hotSpot(l, tenants))
	}
	return []widget{{Title: "Busiest ranges", Note: "Load counts small puts a second. A get is a fifth of one.",
		Error: failure(err), Empty: "No range is busy.", Table: t}}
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
	t := newTable(">Range", "Change", "Reason", "Step", ">Running for")
	for _, o := range operators {
		t.add(idCell(o.RangeId), badge(o.Kind, info), prose(o.Reason), cell{Text: o.Step, Sub: o.Waiting, Style: "prose"},
			cell{Text: age(o.RunningMs), Value: new(float64(o.RunningMs))})
	}
	return []widget{{Title: "Changes in progress", Error: failure(err), Empty: "No replica or leader is moving.", Table: t}}
}
