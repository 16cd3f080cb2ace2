package member

import (
	"context"

	"github.com/vipkv/vipkv/proto"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
)

// Poll implements internalpb.RangesServer.
func (s *rangesServer) Poll(ctx context.Context, req *internalpb.PollRequest) (*internalpb.PollResponse, error) {
	return s.executor.Poll(ctx, req)
}

// Poll fetches the changes that a store pushes to this node. It is watch.Config.Poll.
func (m *Member) Poll(ctx context.Context, store proto.StoreID, req *internalpb.PollRequest) (*internalpb.PollResponse, error) {
	if store == m.rangeClient.self {
		return m.executor.Poll(ctx, req)
	}
	conn, err := m.links.connectStore(store)
	if err != nil {
		return nil, err
	}
	return internalpb.NewRangesClient(conn).Poll(ctx, req)
}

// OnLeader registers f to be called when a range with a replica on this node has a new leader. f must not block.
func (m *Member) OnLeader(f func(proto.RangeID, proto.StoreID)) { m.onLeader.Store(&f) }
