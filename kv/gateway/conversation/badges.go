package conversation

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// scansMax is the number of badges that are searched at a time.
const scansMax = 256

// scanBadges carries out scans, and returns their work. If previewBytes is not 0, the previews have bodies, and it may stop
// when the first scans have filled that many bytes. It returns the badges of the first scans, and at least one.
func (s *Service) scanBadges(ctx context.Context, scans []*internalpb.BadgeScan, previewBytes int) ([]*vipkvpb.Badge, uint32, error) {
	var (
		badges []*vipkvpb.Badge
		places []int // of the scans in this round
		work   atomic.Uint32
	)
	round := coordinator.ManyReads[int]{
		Key: func(i int) []byte { return keys.StreamRecord(s.Tenant, scans[i].Stream, scans[i].NextSeq) },
		Command: func(part []int) (*mvcc.Command, error) {
			r := &internalpb.BadgesRequest{PreviewBytes: uint32((previewBytes*len(part) + len(places) - 1) / len(places))}
			for _, i := range part {
				r.Scans = append(r.Scans, scans[i])
			}
			return mvcc.Parse(mvcc.Request{Tenant: s.Tenant, Message: r})
		},
		Take: func(part []int, resp *mvcc.Response) {
			answer := mvcc.AnswerOf[*internalpb.BadgesResponse](resp)
			work.Add(answer.GetWork())
			for n, scan := range answer.GetScans() {
				scans[part[n]] = scan
			}
		},
		TryAll: s.Router.TryAll,
	}
	for { // each round advances a scan in each range
		places, badges = places[:0], badges[:0]
		for i, size := 0, 0; i < len(scans) && len(places) < scansMax && (previewBytes == 0 || size < previewBytes); i++ {
			if scans[i].NextSeq != 0 {
				places = append(places, i)
			}
			badges, size = append(badges, scans[i].Badge), size+len(scans[i].Badge.Preview.GetBody())
		}
		if len(places) == 0 {
			return badges, work.Load(), nil
		}
		wait.WillBlock(ctx)
		if err := round.Run(ctx, s.Commits, slices.Clone(places)); err != nil {
			return nil, 0, err
		}
	}
}

// AddBadge sets the badge of a page of History, unless the range has done so.
func (s *Service) AddBadge(ctx context.Context, stream []byte, page *vipkvpb.HistoryResponse) error {
	if page.Badge != nil {
		return nil
	}
	badges, work, err := s.scanBadges(ctx, []*internalpb.BadgeScan{mvcc.NewBadgeScan(stream, page.Head, page.Member)}, mvcc.MaxPageBytes)
	if err == nil {
		page.Badge, page.Scanned = badges[0], page.Scanned+work
	}
	return err
}

// badges returns a badge for each of the first conversations, of which some may be nil. previewBytes is that of scanBadges.
func (in *inbox) badges(ctx context.Context, list []*vipkvpb.Conversation, previewBytes int) ([]*vipkvpb.Badge, error) {
	var scans []*internalpb.BadgeScan
	for _, v := range list {
		if v.GetMaybeRedacted() {
			scans = append(scans, mvcc.NewBadgeScan(v.Stream, v.Head, v.Member))
		}
	}
	scanned, work, err := in.scanBadges(ctx, scans, previewBytes)
	if err != nil {
		return nil, err
	}
	in.scanned += work
	badges := make([]*vipkvpb.Badge, len(list))
	for i, v := range list {
		switch {
		case !v.GetMaybeRedacted():
			badges[i] = mvcc.PlainBadge(v.GetUnread(), cmp.Or(v.GetLastRecord(), v.GetBadge().GetPreview())) // fill may pass it twice
		case len(scanned) == 0:
			return badges[:i], nil
		default:
			badges[i], scanned = scanned[0], scanned[1:]
		}
	}
	return badges, nil
}

// countBadges adds up the badges of the conversations that the caller sees. Unless the call is a sync, it also gives the items,
// which must still be in the order of the entries, the places of their previews.
func (in *inbox) countBadges(ctx context.Context, l *listing, all []*internalpb.InboxEntry) error {
	seen := make([]*vipkvpb.Conversation, 0, len(l.joined))
	for _, e := range all {
		if v := e.GetConversation(); v != nil && in.Sees(v.Stream) {
			seen = append(seen, v)
		}
	}
	work, err := in.findRecalls(ctx, seen, &in.recalls)
	if err != nil {
		return err
	}
	in.scanned += work
	badges, err := in.badges(ctx, seen, 0)
	for i, b := range badges {
		state := seen[i].Member.State
		if !state.GetMuted() {
			l.badge += b.Count
		}
		if state != nil {
			mentions, replies := in.recalls.count(seen[i])
			l.mentions, l.replies = l.mentions+mentions, l.replies+replies
		}
		if in.since == 0 {
			l.items[i].order = in.orderOf(seen[i].Head, b)
		}
	}
	return err
}

// withBadges returns the first items of a page, with badges in their values.
func (in *inbox) withBadges(ctx context.Context, page []item) ([]item, error) {
	values := make([]*vipkvpb.Conversation, len(page))
	for i, it := range page {
		values[i] = it.value
	}
	badges, err := in.badges(ctx, values, in.maxBytes())
	for i, b := range badges {
		if v := values[i]; v != nil && !v.Left { // it was read with its previews, so no online.Inbox shares it
			v.Badge = b
			if in.onlyPreviews {
				v.LastRecord = nil
			}
		}
	}
	return page[:len(badges)], err
}
