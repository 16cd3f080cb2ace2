package conversation

import (
	"context"
	"math"

	"github.com/vipkv/vipkv/kv/gateway/route"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// RepeatErasure repeats an EraseUser that another tenant has carried out at a timestamp. It erases the memberships and
// records from before that, and keeps newer ones, because the user may have come back. It returns the number of records
// that it has erased, and can be repeated.
func (s *Service) RepeatErasure(ctx context.Context, user string, at uint64, remove Remover) (records uint64, err error) {
	if err := s.removeOlder(ctx, user, at, remove); err != nil {
		return 0, err
	}
	for _, left := range []bool{false, true} {
		entries, err := s.list(ctx, &internalpb.IndexRequest{User: user, Left: left}, nil)
		for i := 0; err == nil && i < len(entries); i++ {
			var total *internalpb.EraseSenderResponse
			total, err = s.eraseOlder(ctx, entries[i].Stream, user, at)
			if records += total.Records; err == nil && left && !total.Kept {
				_, err = send[*internalpb.Empty](ctx, s, &internalpb.DropIndexRequest{User: user, Left: true, Entry: entries[i]})
			}
		}
		if err != nil {
			return records, err
		}
	}
	return records, nil
}

// removeOlder ends those of the user's memberships that were last set before a timestamp.
func (s *Service) removeOlder(ctx context.Context, user string, before uint64, remove Remover) error {
	joined, err := s.list(ctx, &internalpb.IndexRequest{User: user}, nil)
	if err != nil || len(joined) == 0 {
		return err
	}
	names := make([][]byte, len(joined))
	for i, e := range joined {
		names[i] = e.Stream
	}
	entries, err := s.entries(ctx, user, names, previews{})
	for i := 0; err == nil && i < len(entries); i++ {
		if m := entries[i].GetConversation().GetMember(); m != nil && m.Version < before {
			_, err = remove(ctx, &vipkvpb.SetMembersRequest{Stream: names[i], Remove: []string{user}})
		}
	}
	return err
}

// eraseOlder erases the records that the user has sent to a stream before a timestamp. It returns the sum of the answers,
// also with an error.
func (s *Service) eraseOlder(ctx context.Context, stream []byte, user string, before uint64) (*internalpb.EraseSenderResponse, error) {
	p := mvcc.NewErasePlan(s.Tenant, &internalpb.EraseSenderRequest{Stream: stream, User: user, FromSeq: 1, ErasedAt: before}, math.MaxInt)
	err := s.Router.Run(ctx, p, route.AllowAll)
	total, _ := p.Response()
	return total, err
}
