package conversation

import (
	"context"

	"github.com/vipkv/vipkv/proto/keys"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// entries reads a user's entry in each of the streams. If recordBytes is not 0, it also reads last records of about that
// total size. Entries that did not fit are nil, but never the first one.
//
// It first sends each node one call for all its ranges. A range that does not answer there, for example because it has
// split or has a new leader, then gets a command of its own.
func (s *Service) entries(ctx context.Context, user string, names [][]byte, recordBytes int) ([]*internalpb.InboxEntry, error) {
	entries, places := make([]*internalpb.InboxEntry, len(names)), make([]int, len(names))
	for i := range places {
		places[i] = i
	}
	request := func(part []int) *internalpb.InboxPartRequest {
		r := &internalpb.InboxPartRequest{User: user, Streams: make([][]byte, len(part))}
		for n, i := range part {
			r.Streams[n] = names[i]
		}
		if recordBytes != 0 {
			r.RecordBytes = uint32(1 + recordBytes*len(part)/len(names))
		}
		return r
	}
	take := func(part []int, resp *internalpb.InboxPartResponse) {
		for n, e := range resp.GetEntries() {
			if entries[part[n]] = e; e.Conversation != nil {
				e.Conversation.Stream = names[part[n]]
			}
		}
	}
	key := func(i int) []byte { return keys.StreamTail(s.Tenant, names[i]) }
	parts, err := coordinator.DivideByRange(ctx, s.Router, places, key)
	if err != nil {
		return nil, err
	}
	commands := make([]*mvcc.Command, len(parts))
	for i, part := range parts {
		if commands[i], err = mvcc.Parse(mvcc.Request{Tenant: s.Tenant, Message: request(part)}); err != nil {
			return nil, err
		}
	}
	var unanswered []int
	for i, resp := range s.Router.TryAll(ctx, commands) {
		if take(parts[i], mvcc.AnswerOf[*internalpb.InboxPartResponse](resp)); resp == nil {
			unanswered = append(unanswered, parts[i]...)
		}
	}
	if len(unanswered) == 0 {
		return entries, nil
	}
	return entries, coordinator.PerRangeParallel(ctx, s.Commits, unanswered, key, func(part []int) error {
		resp, err := send[*internalpb.InboxPartResponse](ctx, s, request(part))
		take(part, resp)
		return err
	})
}
