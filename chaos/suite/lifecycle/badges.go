package lifecycle

import (
	"cmp"
	"fmt"

	"github.com/vipkv/vipkv/kv/client"
)

// This file has the badges of conversations, and the order of an inbox.

const previewReach = 1000

type badge struct {
	count             int
	preview           record // zero: none
	mentions, replies int
}

func (b badge) String() string {
	return fmt.Sprintf("badge %d with %v, %d mentions, %d replies", b.count, b.preview, b.mentions, b.replies)
}

func badgeOf(b client.Badge) badge {
	if b.Preview == nil {
		return badge{b.Count, record{}, b.Mentions, b.Replies}
	}
	return badge{b.Count, recordOf(*b.Preview), b.Mentions, b.Replies}
}

// badge returns what a member gets, which is nothing unless the call has asked for badges.
func (s stream) badge(m member, asked bool) (b badge) {
	for _, r := range filter(s.visible(m), func(r record) bool { return asked && r.state != client.RecordRedacted && !r.quiet }) {
		b.preview = r
		if r.seq > m.readSeq || m.own.marked() && r.seq >= m.own.unreadFrom {
			b.count = min(b.count+1, client.MaxBadge)
		}
	}
	if notices := s.notices(m); asked {
		b.mentions = len(filter(notices, func(n client.Notice) bool { return n.Mention }))
		b.replies = len(notices) - b.mentions
	}
	return withinReach(m, b)
}

// withinReach drops a preview that lies before the records in which a node looks for one (vipkvpb.Badge). A device may
// still have it from the time when it was nearer.
func withinReach(m member, b badge) badge {
	read := m.readSeq
	if m.own.marked() {
		read = min(read, m.own.unreadFrom-1)
	}
	if b.preview.seq+previewReach <= read {
		b.preview = record{}
	}
	return b
}

// judgeOrder checks that the conversations of an inbox have the right times, and that the newest comes first.
func (s *sequence) judgeOrder(t *tenant, list []client.Conversation) {
	byVersion := func(c client.Conversation) bool {
		return c.Head.LastOriginalTime.IsZero() && (c.Badge.Preview == nil || c.Badge.Preview.Seq == c.Head.LastSeq)
	}
	for i, c := range list {
		if records := t.streams[c.Stream].readable(); len(records) > 0 {
			equal(s, "the last original time of "+c.Stream, unixMs(c.Head.LastOriginalTime), records[len(records)-1].originalMs)
		}
		before := list[max(i-1, 0)]
		order := before.Time().Compare(c.Time())
		if byVersion(before) && byVersion(c) {
			order = cmp.Or(cmp.Compare(before.Head.LastVersion, c.Head.LastVersion), cmp.Compare(c.Stream, before.Stream))
		}
		if order < 0 {
			s.failf("an inbox in %v has %s of %v before %s of %v", t, before.Stream, before.Time(), c.Stream, c.Time())
		}
	}
}
