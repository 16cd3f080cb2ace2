package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/vipkv/vipkv/kv/activity/events"
	"github.com/vipkv/vipkv/proto/event"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
)

// notable reports whether an event is more than a routine change of a range.
func notable(e *vipkvpb.ClusterEvent) bool {
	return events.SeverityOf(e) != event.Info || !slices.Contains([]event.Kind{event.Operator, event.Split, event.Merge}, event.Kind(e.Kind))
}

// eventsWidget lists the newest events that match.
func (s *source) eventsWidget(ctx context.Context, title string, width, limit int, match func(*vipkvpb.ClusterEvent) bool) widget {
	var all []*vipkvpb.ClusterEvent
	var err error
	var tenants tenantList // without it, names are no links
	wait.All(wait.Real{}, func() { all, err = s.events(ctx) }, func() { tenants, _ = s.tenants(ctx) })
	tones := map[event.Severity]tone{event.Warning: warn, event.Error: bad}
	t := &table{Columns: []string{"Time", "Severity", "About", "Event"}, Brief: limit < rowsMax}
	for _, e := range all {
		if len(t.Rows) == limit || !match(e) {
			continue
		}
		about := text(e.Kind)
		switch {
		case e.Tenant != "":
			about = tenants.cell(e.Tenant)
		case e.RangeId != 0:
			about = rangeCell(e.RangeId)
		case e.NodeId != 0:
			about = nodeCell(e.NodeId)
		}
		t.add(timeCell(e.TimeMs), badge(string(events.SeverityOf(e)), tones[events.SeverityOf(e)]), about, prose(e.Text))
	}
	w := widget{Title: title, Width: width, Error: failure(err), Empty: "There is no such event.", Table: t}
	if len(all) >= eventsMax {
		w.Empty = fmt.Sprintf("There is no such event among the newest %s.", whole(eventsMax))
	}
	return w
}

func (s *source) eventsPart(ctx context.Context, q query) []widget {
	filters := []struct {
		name  string
		match func(*vipkvpb.ClusterEvent) bool
	}{
		{"notable", notable},
		{"warnings", func(e *vipkvpb.ClusterEvent) bool { return events.SeverityOf(e) != event.Info }},
		{"errors", func(e *vipkvpb.ClusterEvent) bool { return events.SeverityOf(e) == event.Error }},
		{"all", func(*vipkvpb.ClusterEvent) bool { return true }},
	}
	kind, chosen := q.Get("kind"), filters[0]
	for _, f := range filters {
		if f.name == q.Get("show") {
			chosen = f
		}
	}
	w := s.eventsWidget(ctx, "Newest events", 0, rowsMax, func(e *vipkvpb.ClusterEvent) bool {
		return (kind == "" || e.Kind == kind) && (chosen.match(e) || kind != "" && chosen.name == "notable")
	})
	w.Note = "Notable ones leave out routine moves, splits and merges. vipkv events shows older ones."
	for _, f := range filters {
		w.Tabs = append(w.Tabs, choice{f.name, q.with("show", f.name), f.name == chosen.name})
	}
	w.Chips = []choice{{"all kinds", q.with("kind", ""), kind == ""}}
	for _, k := range event.Kinds() {
		w.Chips = append(w.Chips, choice{string(k), q.with("kind", string(k)), string(k) == kind})
	}
	return []widget{w}
}
