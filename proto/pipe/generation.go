package pipe

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/proto/site"
)

// Generation is a call option that receives the generation in the answer to an admitted call (see package site). Only a Conn
// fills it in.
type Generation struct {
	grpc.EmptyCallOption
	Value uint64 // 0: the tenant is not paired
}

// invokeUnary makes an ordinary gRPC call. generation may be nil.
func (c *Conn) invokeUnary(ctx context.Context, method string, request, response any, generation *Generation, opts []grpc.CallOption) error {
	ctx = WithInfo(ctx, opts)
	if generation == nil {
		return c.ClientConn.Invoke(ctx, method, request, response, opts...)
	}
	var headers metadata.MD
	err := c.ClientConn.Invoke(ctx, method, request, response, append(slices.Clip(opts), grpc.Header(&headers))...)
	generation.Value = site.Generation(headers)
	return err
}
