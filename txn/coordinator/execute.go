package coordinator

import (
	"context"
	"fmt"

	gproto "google.golang.org/protobuf/proto"

	"github.com/vipkv/vipkv/proto"
	"github.com/vipkv/vipkv/txn/mvcc"
)

// Execute parses a tenant's request, passes the command to send (see Ranges.Send), and returns the answer. An answer of
// another type is an error.
func Execute[Answer gproto.Message](
	ctx context.Context, send func(context.Context, *mvcc.Command) (*mvcc.Response, error), t proto.TenantID, request gproto.Message,
) (none Answer, err error) {
	cmd, err := mvcc.Parse(mvcc.Request{Tenant: t, Message: request})
	if err != nil {
		return none, err
	}
	resp, err := send(ctx, cmd)
	if err != nil {
		return none, err
	}
	answer, ok := resp.Message.(Answer)
	if !ok {
		return none, fmt.Errorf("a range has answered a %T with a %T", request, resp.Message)
	}
	return answer, nil
}
