package conversation

import (
	"context"

	"github.com/vipkv/vipkv/kv/gateway/watch"
	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// This file has what the watch of an inbox needs (package online).

// Joined implements online.Store.
func (s *Service) Joined(ctx context.Context, user string, after proto.Timestamp) ([][]byte, error) {
	return s.finishJoined(ctx, joinedRead(user, after))
}

func joinedRead(user string, after proto.Timestamp) listRead {
	return listRead{request: &internalpb.IndexRequest{User: user, Since: uint64(after)}}
}

func (s *Service) finishJoined(ctx context.Context, l listRead) ([][]byte, error) {
	listed, err := s.finishList(ctx, l, nil)
	names := make([][]byte, len(listed))
	for i, e := range listed {
		names[i] = e.Stream
	}
	return names, err
}

// Entries implements online.Store.
func (s *Service) Entries(ctx context.Context, user string, streams [][]byte) ([]*internalpb.InboxEntry, error) {
	return s.entries(ctx, user, streams, previews{})
}

// SyncToken returns the InboxRequest.since of a user who has all changes up to a timestamp.
func SyncToken(origin watch.Origin, user string, rights uint64, at proto.Timestamp) []byte {
	return token{kind: tokenSync, origin: origin, user: hashOf(user), at: uint64(at), number: rights}.encode()
}

// SyncedAt is the inverse of SyncToken. It returns 0 for a token that Inbox would refuse, or that is from other rights.
func SyncedAt(origin watch.Origin, user string, rights uint64, since []byte) proto.Timestamp {
	t, err := token{kind: tokenSync, origin: origin, user: hashOf(user)}.decode("since", since)
	if err != nil || otherRights(t.number, rights) {
		return 0
	}
	return proto.Timestamp(t.at)
}
