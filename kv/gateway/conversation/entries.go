package conversation

import (
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// shortInbox is the number of conversations up to which other calls may wait for the goroutine that reads them.
const shortInbox = 64

// previews says what entries reads besides the heads, and about how many bytes of it in all.
type previews struct {
	records, annotations bool
	bytes                int
	since                proto.Timestamp // if not 0, only for the conversations that a sync from then returns
}

// entries reads a user's entry in each of the streams. Entries whose previews did not fit are nil, but never the first one.
// The same calls try to get the first pages of the lists in along.
func (s *Service) entries(
	ctx context.Context, user string, names [][]byte, with previews, along ...*listRead,
) (_ []*internalpb.InboxEntry, err error) {
	lists := make([]*mvcc.Command, len(along))
	for i, l := range along {
		if lists[i], err = mvcc.Parse(mvcc.Request{Tenant: s.Tenant, Message: l.request}); err != nil {
			return nil, err
		}
	}
	if len(names) > shortInbox {
		wait.WillBlock(ctx)
	}
	entries, places := make([]*internalpb.InboxEntry, len(names)), make([]int, len(names))
	size := 0
	for _, name := range names {
		size += keys.StreamPrefixOverhead + len(name) + 1
	}
	tails, all := make([][]byte, len(names)), make([]byte, 0, size)
	for i, name := range names {
		from := len(all)
		all = append(keys.AppendStreamPrefix(all, s.Tenant, name), keys.PartTail)
		places[i], tails[i] = i, slices.Clip(all[from:])
	}
	reads := coordinator.ManyReads[int]{
		Key: func(i int) []byte { return tails[i] },
		Command: func(part []int) (*mvcc.Command, error) {
			r := &internalpb.InboxPartRequest{User: user, Streams: make([][]byte, len(part)), PreviewsSince: uint64(with.since)}
			for n, i := range part {
				r.Streams[n] = names[i]
			}
			share := uint32(1 + with.bytes*len(part)/len(names))
			if with.records {
				r.RecordBytes = share
			}
			if with.annotations {
				r.AnnotationBytes = share
			}
			return mvcc.Parse(mvcc.Request{Tenant: s.Tenant, Message: r})
		},
		Take: func(part []int, resp *mvcc.Response) {
			for n, e := range mvcc.AnswerOf[*internalpb.InboxPartResponse](resp).GetEntries() {
				if entries[part[n]] = e; e.Conversation != nil {
					e.Conversation.Stream = names[part[n]]
				}
			}
		},
		TryAll:    s.Router.TryAll,
		Along:     lists,
		TakeAlong: func(i int, resp *mvcc.Response) { along[i].first = mvcc.AnswerOf[*internalpb.IndexResponse](resp) },
	}
	for ; ; reads.Along = nil { // large states may fill an answer, but each range returns at least one entry
		if err := reads.Run(ctx, s.Commits, places); err != nil || with.records || with.annotations || !slices.Contains(entries, nil) {
			return entries, err
		}
		places = nil
		for i, e := range entries {
			if e == nil {
				places = append(places, i)
			}
		}
	}
}
