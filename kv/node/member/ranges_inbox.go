package member

import (
	"context"
	"time"

	"github.com/vipkv/vipkv/kv/gateway/conversation"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	"github.com/vipkv/vipkv/proto/wait"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// This file lets the node that leads a user's index answer all its parts of the user's inbox in one call.

// ledInboxTimeMax bounds the waits of the reads that a node adds to a list of the index.
const ledInboxTimeMax = 500 * time.Millisecond

// addLedInbox answers IndexRequest.led of another node. It waits for half of the call's remaining time at most, so that a locked
// conversation does not cost the caller the list.
func (s *rangesServer) addLedInbox(ctx context.Context, cmd *mvcc.Command, resp *mvcc.Response) {
	r, _ := cmd.Message.(*internalpb.IndexRequest)
	joined := mvcc.AnswerOf[*internalpb.IndexResponse](resp)
	if r.GetLed() == nil || joined == nil {
		return
	}
	limit := ledInboxTimeMax
	if left, known := wait.Left(ctx, s.wait); known {
		limit = min(limit, left/2)
	}
	ctx, cancel := wait.WithLazyTimeout(ctx, s.wait, limit)
	defer cancel()
	joined.Led = (&conversation.Service{Tenant: cmd.Tenant, Router: s.router, Commits: s.commits}).LedInbox(ctx, r, joined)
}

// noteLed tells the router of a range that has served a part of another node's inbox. addLedInbox then includes that range.
func (s *rangesServer) noteLed(cmd *mvcc.Command) {
	switch cmd.Message.(type) {
	case *internalpb.InboxPartRequest, *internalpb.IndexRequest:
		if st, err := s.store.Begin(cmd.Range); err == nil {
			s.router.NoteLed(st.Descriptor)
		}
	}
}
