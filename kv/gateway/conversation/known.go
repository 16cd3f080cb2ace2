package conversation

import (
	"context"

	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// KnowsUser reports whether the index has a conversation that the user is in or has left. An erasure empties both lists.
func (s *Service) KnowsUser(ctx context.Context, user string) (bool, error) {
	if mvcc.ValidUser("user", user) != nil {
		return false, nil
	}
	for _, left := range []bool{false, true} {
		entries, err := s.list(ctx, &internalpb.IndexRequest{User: user, Left: left, Limit: 1}, nil)
		if err != nil || len(entries) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}
