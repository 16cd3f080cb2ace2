package pipe

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/vipkv/vipkv/proto/callinfo"
)

// Info is a call option with the headers of package callinfo. Unlike headers in the context, it lets the call use a pipe.
// Connections other than a Conn need WithInfo.
type Info struct {
	grpc.EmptyCallOption
	Attempt     string
	TraceParent callinfo.TraceParent
}

// WithInfo returns the context for an ordinary gRPC call, with the headers of the Info among its options.
func WithInfo(ctx context.Context, opts []grpc.CallOption) context.Context {
	for _, o := range opts {
		info, _ := o.(Info)
		if info.Attempt != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, callinfo.Header, info.Attempt)
		}
		if info.TraceParent != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, callinfo.TraceHeader, string(info.TraceParent))
		}
	}
	return ctx
}
