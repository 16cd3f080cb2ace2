package client

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	vipkvpb "github.com/vipkv/vipkv/proto/vipkv/v1"
)

// LastRecord is the state of a stream with its newest record.
type LastRecord struct {
	Head   Head
	Record *Record // nil if the stream does not exist, or all its records were truncated
}

// LastRecords returns the newest record of each of at most 1,000 streams, in the order of the given names. Each is
// current at some moment of the call. It takes one request, unless the records exceed 4 MiB.
func (c *Client) LastRecords(ctx context.Context, streams []string) ([]LastRecord, error) {
	out, pending := make([]LastRecord, len(streams)), make([]int, len(streams))
	for i := range pending {
		pending[i] = i
	}
	for len(pending) > 0 {
		req := &vipkvpb.BatchLastRequest{}
		for _, i := range pending {
			req.Streams = append(req.Streams, []byte(streams[i]))
		}
		var res *vipkvpb.BatchLastResponse
		err := c.do(ctx, call{name: "last records", key: streamRoutingKey(streams[pending[0]]),
			invoke: func(ctx context.Context, conn connection, opts ...grpc.CallOption) (err error) {
				res, err = vipkvpb.NewStreamsClient(conn).BatchLast(ctx, req, opts...)
				return err
			}})
		if err != nil {
			return nil, err
		}
		var again []int
		for n, i := range pending {
			if n >= len(res.Streams) || res.Streams[n].GetHead() == nil {
				again = append(again, i)
				continue
			}
			out[i].Head = head(res.Streams[n].Head)
			if r := res.Streams[n].Record; r != nil {
				out[i].Record = new(recordOf(r))
			}
		}
		if len(again) == len(pending) {
			return nil, errors.New("last records: the node has answered for none of the streams")
		}
		pending = again
	}
	return out, nil
}
