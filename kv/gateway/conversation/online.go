package conversation

import (
	"context"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// This file has what the watch of an inbox needs (package online).

// Conversations returns all conversations of a user, without last records. Each is current at some moment of the call.
// A sync with a token from changed or later would return none of them.
func (s *Service) Conversations(ctx context.Context, user string) (all []*vipkvpb.Conversation, changed proto.Timestamp, err error) {
	listed, err := s.list(ctx, &internalpb.IndexRequest{User: user}, nil)
	if err != nil {
		return nil, 0, err
	}
	names := make([][]byte, len(listed))
	for i, e := range listed {
		names[i] = e.Stream
	}
	entries, err := s.entries(ctx, user, names, 0)
	if err != nil {
		return nil, 0, err
	}
	for _, e := range entries {
		if e.GetConversation() != nil { // (I2)
			all, changed = append(all, e.Conversation), max(changed, proto.Timestamp(max(e.Changed, e.EditsUntil)))
		}
	}
	return all, changed, nil
}

// SyncToken returns the InboxRequest.since of a user who has all changes up to a timestamp.
func SyncToken(origin watch.Origin, user string, at proto.Timestamp) []byte {
	return token{kind: tokenSync, origin: origin, user: hashOf(user), at: uint64(at)}.encode()
}

// SyncedAt is the inverse of SyncToken. It returns 0 for a token that Inbox would refuse.
func SyncedAt(origin watch.Origin, user string, since []byte) proto.Timestamp {
	t, err := token{kind: tokenSync, origin: origin, user: hashOf(user)}.decode("since", since)
	if err != nil {
		return 0
	}
	return proto.Timestamp(t.at)
}
