package conversation

import (
	"cmp"
	"context"
	"slices"

	"github.com/vipkv/vipkv/proto/keys"
	"github.com/vipkv/vipkv/proto/rpcerr"
	internalpb "github.com/vipkv/vipkv/proto/vipkv/node/v1"
	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
	"github.com/vipkv/vipkv/txn/coordinator"
)

// importAttemptsMax bounds the attempts of an Import. More than two are needed only if a sender is removed or erased meanwhile.
const importAttemptsMax = 5

// Import carries out Conversations.Import. The gate version.Push must be open, and the append needs a request id. Senders
// who are no members are entered into the index first, so a crash leaves at most entries without records.
func (s *Service) Import(ctx context.Context, add *vipkvpb.AppendRequest) (*vipkvpb.AppendResponse, error) {
	req := &internalpb.ImportRecordsRequest{Append: add}
	for range importAttemptsMax {
		resp, err := send[*internalpb.ImportRecordsResponse](ctx, s, req)
		if err != nil || resp.Appended != nil {
			return resp.GetAppended(), err
		}
		req = &internalpb.ImportRecordsRequest{Append: add, Indexed: resp.Unindexed}
		if req.IndexedAt, err = s.indexSenders(ctx, add.Stream, req.Indexed); err != nil {
			return nil, err
		}
	}
	return nil, rpcerr.Throttled("the senders are being removed or erased", 0)
}

// indexSenders enters a stream for users, who are in order. It returns the lowest version that it has written.
func (s *Service) indexSenders(ctx context.Context, stream []byte, users []string) (at uint64, err error) {
	key := func(user string) []byte { return keys.Index(s.Tenant, keys.Left.Entry(user, stream)) }
	err = coordinator.PerRange(ctx, s.Router, slices.Clone(users), key, func(inRange []string) error {
		for part := range slices.Chunk(slices.Sorted(slices.Values(inRange)), loadKeysMax) {
			resp, err := send[*internalpb.IndexSendersResponse](ctx, s, &internalpb.IndexSendersRequest{Stream: stream, Users: part})
			if err != nil {
				return err
			}
			at = min(cmp.Or(at, resp.Version), resp.Version)
		}
		return nil
	})
	return at, err
}
