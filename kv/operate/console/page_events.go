package console

import (
	"context"
	"fmt"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

func eventTable(events []*vipkvpb.ClusterEvent) *table {
	tones := map[string]tone{"alarm": bad, "node": info, "cluster": info, "upgrade": info, "setting": info}
	t := newTable("Time", "Kind", "About", "Event")
	for _, e := range events {
		about := "cluster"
		if e.RangeId != 0 {
			about = fmt.Sprint("range ", e.RangeId)
		} else if e.NodeId != 0 {
			about = fmt.Sprint("node ", e.NodeId)
		}
		t.add(timeCell(e.TimeMs), badge(e.Kind, tones[e.Kind]), text(about), prose(e.Text))
	}
	return t
}

func (s *source) eventsPart(ctx context.Context, _ query) []widget {
	events, err := s.events(ctx, rowsMax)
	return []widget{{Title: "Newest events", Note: fmt.Sprintf("At most %d. vipkv events shows older ones.", rowsMax),
		Error: failure(err), Empty: "Nothing has happened yet.", Table: eventTable(events)}}
}
